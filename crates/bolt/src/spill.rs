//! Turns the changed nodes of a write transaction into pages.
//!
//! First, nodes that have become small are merged with their neighbours (bbolt's rebalance). Then
//! each node is split if it is too large for a page, and encoded at a free place of the file
//! (bbolt's spill).
//!
//! Invariants:
//! - Every new page has room for its checksum, and every branch has at least two children.
//! - The page from which a node was loaded is freed, unless the node is unchanged.
//!
//! Source: bbolt 1.5 node.go for the thresholds, and bucket.go for which buckets are inline. Unlike
//! in bbolt, a value that is larger than a page has pages of its own, and when entries are added
//! after a full page at the end of a bucket, that page stays as it is.

use crate::bucket_node::{BucketNode, Root};
use crate::checksum::TRAILER_BYTES;
use crate::error::Error;
use crate::new_pages::{ChildPage, NewPages, write_items};
use crate::node::{BranchNode, Child, Item, LeafNode, Link, Node};
use crate::page::{
    BUCKET_BYTES, BUCKET_FLAG, COUNT_MAX, ELEMENT_BYTES, HEADER_BYTES, Header, LEAF,
};
use crate::tx_memory::TxMemory;

/// How full the pages are when a node is split.
const FILL: f64 = 0.5;
/// The same for append-only buckets.
const FILL_APPEND: f64 = 0.9;

/// How to split a node that is too large for a page.
#[derive(Clone, Copy)]
struct Split {
    /// The number of bytes that fit into one page.
    capacity: usize,
    /// The number of bytes up to which a page is filled if several are needed.
    threshold: usize,
}

impl Split {
    fn new(page_size: usize, fill: f64) -> Split {
        Split {
            capacity: page_size - TRAILER_BYTES,
            threshold: (page_size as f64 * fill) as usize,
        }
    }

    /// Splits elements of these sizes. Returns for each page the position after its last element. A
    /// page has at least `least` elements, if there are as many.
    fn ends(&self, sizes: &[usize], least: usize) -> Vec<usize> {
        let mut ends = Vec::new();
        let mut start = 0;
        let mut rest: usize = sizes.iter().sum();
        loop {
            let left = sizes.len() - start;
            let fits = HEADER_BYTES + rest <= self.capacity && left <= COUNT_MAX;
            if fits || left < 2 * least {
                ends.push(sizes.len());
                return ends;
            }
            let mut end = start;
            let mut size = HEADER_BYTES;
            while end < sizes.len() - least && end - start < COUNT_MAX {
                if end - start >= least && size + sizes[end] > self.threshold {
                    break;
                }
                size += sizes[end];
                rest -= sizes[end];
                end += 1;
            }
            ends.push(end);
            start = end;
        }
    }
}

/// The number of bytes for elements in a page.
pub(crate) fn page_capacity(page_size: usize) -> usize {
    page_size - TRAILER_BYTES - HEADER_BYTES
}

/// The number of leaves for elements of these sizes, if pages are filled as in append-only buckets.
pub(crate) fn pages_when_packed(sizes: &[usize], page_size: usize) -> usize {
    Split::new(page_size, FILL_APPEND).ends(sizes, 1).len()
}

/// Writes the bucket that contains the top-level buckets, and everything in it. Returns its root
/// page.
pub(crate) fn spill_root(
    bucket: &mut BucketNode,
    memory: &mut TxMemory,
    out: &mut NewPages<'_>,
) -> Result<u64, Error> {
    spill_bucket(bucket, memory, out, true)?;
    match bucket.root {
        Root::Page(id) => Ok(id),
        Root::Inline(_) | Root::Node(_) => unreachable!("the root bucket has a page"),
    }
}

/// Writes a bucket and the buckets in it. Returns the bucket's new value for its parent, or `None`
/// if that has not changed. The bucket that contains the top-level buckets (`is_root`) is never
/// inline.
fn spill_bucket(
    bucket: &mut BucketNode,
    memory: &mut TxMemory,
    out: &mut NewPages<'_>,
    is_root: bool,
) -> Result<Option<Vec<u8>>, Error> {
    for (name, mut child) in std::mem::take(&mut bucket.opened) {
        if let Some(value) = spill_bucket(&mut child, memory, out, false)? {
            bucket.put(memory, &name, &value, BUCKET_FLAG)?;
        }
    }
    if bucket.sequence_changed && matches!(bucket.root, Root::Inline(_)) {
        bucket.root_node(memory)?;
    }
    let root = match std::mem::replace(&mut bucket.root, Root::Page(0)) {
        Root::Page(id) => {
            bucket.root = Root::Page(id);
            return Ok(bucket
                .sequence_changed
                .then(|| bucket_value(id, bucket.sequence)));
        }
        Root::Inline(bytes) => {
            bucket.root = Root::Inline(bytes);
            return Ok(None);
        }
        Root::Node(node) => node,
    };
    let fill = if bucket.append_only {
        FILL_APPEND
    } else {
        FILL
    };
    let split = Split::new(out.page_size, fill);
    let spill = Spill {
        split,
        merge_below: split.threshold / 2,
    };
    let root = match spill.rebalance(*root, memory)? {
        Rebalanced::Page(id) => id,
        Rebalanced::Node(Node::Leaf(leaf)) if !is_root && is_inlineable(&leaf, out.page_size) => {
            memory.free(leaf.origin);
            return Ok(Some(inline_bucket_value(memory, &leaf, bucket.sequence)));
        }
        Rebalanced::Node(node) => spill.write_tree(node, memory, out),
    };
    bucket.root = Root::Page(root);
    Ok(Some(bucket_value(root, bucket.sequence)))
}

fn bucket_value(root: u64, sequence: u64) -> Vec<u8> {
    let mut value = root.to_le_bytes().to_vec();
    value.extend(sequence.to_le_bytes());
    value
}

fn is_inlineable(leaf: &LeafNode, page_size: usize) -> bool {
    leaf.size() <= page_size / 4 && leaf.items.iter().all(|item| item.flags & BUCKET_FLAG == 0)
}

/// The value of a bucket with an inline leaf.
fn inline_bucket_value(memory: &TxMemory, leaf: &LeafNode, sequence: u64) -> Vec<u8> {
    let mut value = bucket_value(0, sequence);
    value.resize(BUCKET_BYTES + leaf.size(), 0);
    let page = &mut value[BUCKET_BYTES..];
    Header {
        id: 0,
        flags: LEAF,
        count: leaf.items.len(),
        overflow: 0,
    }
    .write(page);
    write_items(memory, &leaf.items, page);
    value
}

/// The root of a tree after [`Spill::rebalance`].
enum Rebalanced {
    /// The id of an unchanged page.
    Page(u64),
    Node(Node),
}

/// Merges, splits and writes the nodes of one bucket.
struct Spill {
    split: Split,
    /// Nodes from which something was removed are merged with a neighbour if they have no more
    /// bytes than this.
    merge_below: usize,
}

impl Spill {
    /// Merges small nodes of a tree, and replaces a root that has only one child with that child.
    fn rebalance(&self, mut root: Node, memory: &mut TxMemory) -> Result<Rebalanced, Error> {
        if let Node::Branch(branch) = &mut root {
            self.merge_children(branch, memory)?;
        }
        loop {
            match root {
                Node::Branch(mut branch) if branch.children.len() < 2 => {
                    memory.free(branch.origin);
                    match branch.children.pop().map(|child| child.link) {
                        None => {
                            return Ok(Rebalanced::Node(Node::Leaf(LeafNode::empty())));
                        }
                        Some(Link::Page(id)) => return Ok(Rebalanced::Page(id)),
                        Some(Link::Node(node)) => root = *node,
                    }
                }
                other => return Ok(Rebalanced::Node(other)),
            }
        }
    }

    /// Removes empty nodes below `branch`, and merges small ones with their neighbours.
    fn merge_children(&self, branch: &mut BranchNode, memory: &mut TxMemory) -> Result<(), Error> {
        let count = branch.children.len();
        let mut children: Vec<Child> = Vec::with_capacity(count);
        for mut child in branch.children.drain(..) {
            if let Link::Node(node) = &mut child.link {
                if let Node::Branch(below) = node.as_mut() {
                    self.merge_children(below, memory)?;
                }
                if node.is_empty() {
                    memory.free(node.origin());
                    continue;
                }
            }
            let group = child.merge_group();
            match (children.last_mut(), child.link) {
                (Some(left), Link::Node(right)) if group != 0 && left.merge_group() == group => {
                    left.node(memory)?.merge(*right, memory);
                }
                (_, link) => children.push(Child { link, ..child }),
            }
        }
        branch.children = children;

        let mut index = 0;
        while index < branch.children.len() && branch.children.len() > 1 {
            let small = match &branch.children[index].link {
                Link::Node(node) => self.is_small(node),
                Link::Page(_) => false,
            };
            if !small {
                index += 1;
                continue;
            }
            let left = index.saturating_sub(1);
            let mut right = branch.children.remove(left + 1);
            right.node(memory)?;
            let Link::Node(right) = right.link else {
                unreachable!("the child was loaded above")
            };
            branch.children[left].node(memory)?.merge(*right, memory);
            // If the first child is still small, it is merged again.
            index = if index == 0 { 0 } else { left + 1 };
        }
        branch.unbalanced |= branch.children.len() < count;
        Ok(())
    }

    fn is_small(&self, node: &Node) -> bool {
        match node {
            Node::Leaf(leaf) => {
                leaf.unbalanced && (leaf.items.len() <= 1 || leaf.size() <= self.merge_below)
            }
            Node::Branch(branch) => {
                branch.unbalanced
                    && (branch.children.len() <= 2 || branch.size() <= self.merge_below)
            }
        }
    }

    /// Writes a whole tree, and returns its root page.
    fn write_tree(&self, root: Node, memory: &mut TxMemory, out: &mut NewPages<'_>) -> u64 {
        let mut pages = self.write_node(root, memory, out);
        if pages.is_empty() {
            return out.add_leaf(memory, &[]);
        }
        while pages.len() > 1 {
            pages = self.write_branches(&pages, memory, out);
        }
        pages[0].id
    }

    /// Writes a node and everything below it. Returns the pages of the node: several if it was
    /// split, and none if it is empty.
    fn write_node(
        &self,
        node: Node,
        memory: &mut TxMemory,
        out: &mut NewPages<'_>,
    ) -> Vec<ChildPage> {
        match node {
            Node::Leaf(leaf) => self.write_leaf(leaf, memory, out),
            Node::Branch(branch) => self.write_branch(branch, memory, out),
        }
    }

    fn write_leaf(
        &self,
        leaf: LeafNode,
        memory: &mut TxMemory,
        out: &mut NewPages<'_>,
    ) -> Vec<ChildPage> {
        let Some(first) = leaf.items.first() else {
            memory.free(leaf.origin);
            return Vec::new();
        };
        let mut pages = Vec::new();
        let mut items = &leaf.items[..];
        match leaf.origin {
            Some(origin) if leaf.loaded_unchanged && items.len() == leaf.loaded_count => {
                return vec![ChildPage {
                    key: first.key,
                    id: origin.id,
                }];
            }
            // The page is full, and items were only added after its last one. They get pages of
            // their own.
            Some(origin)
                if leaf.loaded_unchanged
                    && leaf.size() > self.split.capacity
                    && origin.used >= self.split.threshold =>
            {
                pages.push(ChildPage {
                    key: first.key,
                    id: origin.id,
                });
                items = &items[leaf.loaded_count..];
            }
            origin => memory.free(origin),
        }
        out.origin = leaf.origin.map(|origin| origin.id);
        let sizes: Vec<usize> = items.iter().map(Item::size).collect();
        let mut start = 0;
        for end in self.split.ends(&sizes, 1) {
            let id = out.add_leaf(memory, &items[start..end]);
            pages.push(ChildPage {
                key: items[start].key,
                id,
            });
            start = end;
        }
        pages
    }

    fn write_branch(
        &self,
        branch: BranchNode,
        memory: &mut TxMemory,
        out: &mut NewPages<'_>,
    ) -> Vec<ChildPage> {
        let mut changed = branch.unbalanced || branch.origin.is_none();
        let mut children = Vec::with_capacity(branch.children.len());
        for child in branch.children {
            match child.link {
                Link::Page(id) => children.push(ChildPage { key: child.key, id }),
                Link::Node(node) => {
                    let before = node.origin().map(|origin| origin.id);
                    let pages = self.write_node(*node, memory, out);
                    changed |= pages.len() != 1 || Some(pages[0].id) != before;
                    children.extend(pages);
                }
            }
        }
        match (branch.origin, children.first()) {
            (Some(origin), Some(first)) if !changed => {
                return vec![ChildPage {
                    key: first.key,
                    id: origin.id,
                }];
            }
            (origin, _) => memory.free(origin),
        }
        out.origin = branch.origin.map(|origin| origin.id);
        self.write_branches(&children, memory, out)
    }

    /// Writes as many branches as `children` need, and returns their pages.
    fn write_branches(
        &self,
        children: &[ChildPage],
        memory: &TxMemory,
        out: &mut NewPages<'_>,
    ) -> Vec<ChildPage> {
        let sizes: Vec<usize> = children
            .iter()
            .map(|child| ELEMENT_BYTES + child.key.len())
            .collect();
        let mut pages = Vec::new();
        let mut start = 0;
        for end in self.split.ends(&sizes, 2) {
            let id = out.add_branch(memory, &children[start..end]);
            pages.push(ChildPage {
                key: children[start].key,
                id,
            });
            start = end;
        }
        pages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_page_has_room_and_enough_elements() {
        let split = Split {
            capacity: 1000,
            threshold: 500,
        };
        assert_eq!(split.ends(&[100; 9], 1), [9]);
        assert_eq!(split.ends(&[100; 10], 1), [4, 10]);
        assert_eq!(split.ends(&[100; 20], 2), [4, 8, 12, 20]);
        // A large element gets a page of its own if that is allowed.
        assert_eq!(split.ends(&[100, 5000, 100], 1), [1, 2, 3]);
        assert_eq!(split.ends(&[100, 5000, 100], 2), [3]);
        assert_eq!(split.ends(&[100, 5000, 100, 100], 2), [2, 4]);
        assert_eq!(split.ends(&[5000], 1), [1]);
        assert_eq!(split.ends(&[], 1), [0]);
    }

    #[test]
    fn no_page_has_more_elements_than_the_format_allows() {
        let split = Split {
            capacity: 1 << 24,
            threshold: 1 << 23,
        };
        let ends = split.ends(&[17; 200_000], 1);
        let mut start = 0;
        for end in ends {
            assert!(end - start <= COUNT_MAX && end > start);
            start = end;
        }
        assert_eq!(start, 200_000);
    }
}
