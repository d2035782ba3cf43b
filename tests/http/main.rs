//! Calls as effects: their results, a crash at every step, and the network.
mod answers;
mod breaker;
mod choices;
mod clients;
mod consumer;
mod crashes;
mod delivery;
mod encoding;
mod error_texts;
mod mistakes;
mod network;
mod reasons;
mod refusals;
mod results;
mod sdk_defaults;
mod sdk_requests;
mod states;
