//! A wrong use of `run` and `Env` is explained.

use oncebox::prelude::*;
use oncebox_tests::{Paid, oncebox};

async fn handle(_: Message<Paid>) -> Result<Effects, HandlerError> {
    Ok(Effects::new())
}

fn built() {
    oncebox::run(|env| env.consumer("c", ()).on(handle).build()) //~ without `.build()`
}

fn main() {}
