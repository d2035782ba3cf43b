//! Routers and lists on the in-memory DynamoDB, through every gateway and in a plain server.

mod application;
mod callers;
mod careless;
mod checked_tables;
mod concurrency;
mod credentials;
mod failed_tests;
mod filters;
mod gateways;
mod keys;
mod limits;
mod lists;
mod logins;
mod mistakes;
mod one_place;
mod producers;
mod races;
mod read_only;
mod refusals;
mod repeats;
mod restores;
mod sameness;
mod secrets;
mod shop;
mod timing;
mod unknown_outcomes;
