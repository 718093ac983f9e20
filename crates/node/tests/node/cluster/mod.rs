//! Several members over a network without faults: they agree, one that was away catches up from the
//! log or by a database, and the membership changes.

mod busy_replica;
mod databases;
mod full_database;
mod leases;
mod members;
mod membership;
mod reads;
mod stuck_log;
mod writes;
