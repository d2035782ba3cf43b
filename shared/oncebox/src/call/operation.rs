//! Whether the call that a handler returns now is the one that is pending.
//!
//! A pending call stores its request, but its effects are code, which the handler returns again in every delivery. If the
//! handler has chosen to void a payment in the meantime, these effects must not be committed for the capture. Two calls
//! are the same *operation* if they have the same provider and the same name. Calls without a name must also have:
//!
//! * the same method and path, however that is encoded. Query, headers and body are arguments, which can differ between deliveries.
//! * the same closures. Only the executable that stored a call can compare them, because their types change with a build.
//!
//! Closures identify an operation without any setting. Comparing them across deployments would quarantine every pending
//! call.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::sync::LazyLock;

use percent_encoding::percent_decode_str;
use reqwest::Url;

use super::pending::PendingCall;
use super::plan::{Plan, Target};
use crate::event::sha256_hex;

/// Bytes of a name that a handler can give to an operation.
const MAX_NAME: usize = 256;
/// The first page of an executable has the exact sizes of its segments, and its build id.
const EXECUTABLE_HEADER: u64 = 4096;

/// Identifies the running executable, if it can be read.
static BUILD: LazyLock<Option<u64>> = LazyLock::new(|| read_build().ok());

/// What a handler wants a provider to do.
pub(super) struct CallOperation<'a> {
    pub(super) plan: &'a Plan,
    pub(super) target: &'a Target,
}

impl CallOperation<'_> {
    /// Returns the name as it is stored.
    pub(super) fn name(&self) -> Option<String> {
        self.plan.operation.as_ref().map(|name| if name.len() > MAX_NAME { sha256_hex(name) } else { name.clone() })
    }

    /// Returns `{executable}:{closures}`, both as hashes.
    pub(super) fn code(&self) -> Option<String> {
        BUILD.map(|build| format!("{build:016x}:{:016x}", hash(&self.plan.closures)))
    }

    /// Returns a hash of the provider's URL, whose path can be a secret.
    pub(super) fn url_hash(&self) -> Option<String> {
        self.target.url.as_ref().map(|url| sha256_hex(url.as_str().trim_end_matches('/')).chars().take(16).collect())
    }

    /// Returns how this operation differs from that of `pending`, without payload.
    pub(super) fn difference(&self, pending: &PendingCall) -> Option<String> {
        if !self.has_provider_of(pending) {
            return Some(format!("the handler now calls another provider than {}", pending.provider));
        }
        let sign = match (self.name(), &pending.operation) {
            (Some(name), Some(stored)) if name == *stored => return None,
            (None, None) if !self.has_route_of(pending) => "another method or path",
            (None, None) if are_other_closures(self.code().as_deref(), pending.code.as_deref()) => "other closures",
            (None, None) => return None,
            _ => "another name",
        };
        Some(format!("the handler now returns another operation of {}, with {sign}", pending.provider))
    }

    /// Returns whether the provider has another URL than at the first request, where it may not know the key.
    pub(super) fn has_moved(&self, pending: &PendingCall) -> bool {
        pending.provider != self.target.address || (pending.url_hash.is_some() && pending.url_hash != self.url_hash())
    }

    /// Returns the path that follows the provider's URL, or `None` if `pending` has a whole URL that begins otherwise.
    pub(super) fn path_of(&self, pending: &PendingCall) -> Option<String> {
        let Some(stored) = &pending.format_1 else { return Some(pending.request.path.clone()) };
        let url = Url::parse(&stored.url).ok()?;
        let path = url.as_str().strip_prefix(self.target.url.as_ref()?.as_str().trim_end_matches('/'))?;
        path.starts_with('/').then(|| path.to_owned())
    }

    /// A provider with a name can move to another host, and one without a name can get one.
    fn has_provider_of(&self, pending: &PendingCall) -> bool {
        let is_same = match (&self.target.name, &pending.provider_name) {
            (Some(name), Some(stored)) => name == stored,
            _ => self.target.address == pending.provider,
        };
        is_same && self.target.url.is_none() == pending.request.is_through_client()
    }

    fn has_route_of(&self, pending: &PendingCall) -> bool {
        let request = &self.plan.request;
        request.method == pending.request.method
            && self.path_of(pending).is_some_and(|path| segments(&path) == segments(&request.path))
    }
}

/// Returns whether two results of [`CallOperation::code`] name different closures of the same build.
pub(super) fn are_other_closures(one: Option<&str>, other: Option<&str>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other && one.split(':').next() == other.split(':').next())
}

/// Returns a path as it is sent, without its query.
pub(super) fn route(path: &str) -> Option<String> {
    Url::parse(&format!("https://provider.invalid{path}")).ok().map(|url| url.path().to_owned())
}

/// Returns the decoded segments of a path, so that `/ann@shop` and `/ann%40shop` are equal, but not `/a/b` and `/a%2Fb`.
fn segments(path: &str) -> Option<Vec<Vec<u8>>> {
    // A `#` is sent as a part of its segment.
    let route = route(&path.replace('#', "%23"))?;
    Some(route.split('/').map(|segment| percent_decode_str(segment).collect()).collect())
}

fn read_build() -> io::Result<u64> {
    let file = File::open(std::env::current_exe()?)?;
    let (length, mut header) = (file.metadata()?.len(), Vec::new());
    file.take(EXECUTABLE_HEADER).read_to_end(&mut header)?;
    Ok(hash(&(length, header)))
}

/// Returns a hash that is the same in all processes of one executable.
pub(super) fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
