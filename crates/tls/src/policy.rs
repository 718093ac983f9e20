//! Which certificates of the other side are accepted.

use crate::roots::Role;
use crate::{Certificate, FileError, Refusal, RevocationList, Roots};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct Policy {
    pub roots: Arc<Roots>,
    pub allowed: Arc<AllowedNames>,
    /// While the list cannot be read, every certificate is refused.
    pub revoked: Option<Result<Arc<RevocationList>, FileError>>,
}

/// The names of which a certificate must have one.
#[derive(Debug, Default)]
pub enum AllowedNames {
    #[default]
    All,
    CommonNames(Vec<String>),
    /// Hosts or IP addresses.
    Hosts(Vec<String>),
}

impl Policy {
    /// Accepts all certificates that lead to these roots.
    pub fn trusting(roots: Arc<Roots>) -> Policy {
        Policy {
            roots,
            allowed: Arc::default(),
            revoked: None,
        }
    }

    /// Checks what does not depend on the host that was dialled.
    pub(crate) fn check(
        &self,
        leaf: &Certificate,
        intermediates: &[Certificate],
        role: Role,
        now: Duration,
    ) -> Result<(), Refusal> {
        self.roots.verify(leaf, intermediates, role, now)?;
        let is_allowed = match &*self.allowed {
            AllowedNames::All => true,
            AllowedNames::CommonNames(names) => names.contains(&leaf.common_name),
            AllowedNames::Hosts(hosts) => hosts.iter().any(|host| leaf.is_valid_for(host)),
        };
        if !is_allowed {
            return Err(Refusal::NotAllowed);
        }
        let Some(list) = self.revoked.clone() else {
            return Ok(());
        };
        let list = list.map_err(Refusal::NoRevocationList)?;
        match [leaf]
            .into_iter()
            .chain(intermediates)
            .find(|shown| list.has(shown))
        {
            Some(revoked) => Err(Refusal::Revoked(revoked.serial())),
            None => Ok(()),
        }
    }
}
