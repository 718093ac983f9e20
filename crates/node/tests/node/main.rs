//! Whole members, alone and in a cluster, over disks that fail and a clock that the test moves.

mod boot;
mod cluster;
mod crash;
mod entries;
mod health;
mod machine;
mod member;
mod overload;
mod rounds;
mod space;
mod watching;
