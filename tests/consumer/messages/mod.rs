//! How a message becomes events and finds its handler, and what happens to one that does not.

mod decoders;
mod lambda_events;
mod message_bodies;
mod ordinary_input;
mod several_events;
mod unhandled;
