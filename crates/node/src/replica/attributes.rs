//! Publishes this member's name and client URLs through the log, after each start.

use super::Replica;
use crate::Note;
use quorate_api::membershippb::{self, ClusterMemberAttrSetRequest};
use quorate_failpoints::fail_point;

#[derive(Default)]
pub(super) struct Attributes {
    /// The request id of the last attempt.
    proposal: Option<u64>,
    are_published: bool,
    /// Whether [`Note::Ready`] was given out.
    is_ready: bool,
}

impl Attributes {
    pub fn are_published(&self) -> bool {
        self.are_published
    }
}

impl<T> Replica<T> {
    /// Proposes the attributes, unless they are published or under way.
    pub(super) fn publish_attributes(&mut self) {
        let is_under_way = self
            .attributes
            .proposal
            .is_some_and(|id| self.proposals.contains(id));
        if self.attributes.are_published || is_under_way || self.consensus.leader == 0 {
            return;
        }
        fail_point!("beforePublishing");
        let request = ClusterMemberAttrSetRequest {
            member_id: self.config.member_id,
            member_attributes: Some(membershippb::Attributes {
                name: self.config.name.clone(),
                client_urls: self.config.client_urls.clone(),
            }),
        };
        self.attributes.proposal = Some(self.propose_own(&request, None));
    }

    /// An entry with this member's attributes was applied. It may be that of an earlier start.
    pub(super) fn attributes_applied(&mut self, request_id: u64) {
        if self.attributes.proposal == Some(request_id) {
            self.attributes.are_published = true;
            self.outbox.notes.push(Note::Published);
            self.note_ready();
        }
    }

    pub(super) fn note_ready(&mut self) {
        if !std::mem::replace(&mut self.attributes.is_ready, true) {
            self.outbox.notes.push(Note::Ready);
        }
    }
}
