//! Data cannot be formatted into the path of a call, where an id such as `../users/7` would name another resource.

use oncebox::http::{Method, Request};
use oncebox_tests::oncebox;

fn delete(id: &str) -> Request {
    let path = format!("/documents/{id}");
    Request::new(Method::DELETE, path) //~ expected `&str`, found `String`
}

fn publish(id: &str) -> Request {
    Request::post(&["/documents/", id].concat()) //~ borrow lasts for `'static`
}

fn right(id: &str) -> Request {
    Request::new(Method::DELETE, "/documents").segment(id)
}

fn main() {}
