//! What all of the library's SDK clients have in common, whichever service they call.

#[cfg(any(feature = "http", feature = "relay"))]
pub(crate) mod codes;
#[cfg(any(feature = "aws", feature = "http"))]
pub(crate) mod http;
pub(crate) mod timeouts;
