//! Today's library on the tables of the release 0d5e804. That release wrote `stored.json`, with `write_fixtures.rs`.
mod calls;
mod inbox;
mod operations;
mod own_client;
mod system;
