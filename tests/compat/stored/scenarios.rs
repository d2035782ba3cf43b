//! Runs scenarios, and exchanges their tables as DynamoDB's JSON.
//!
//! A scenario is a module with the functions `write` and `open`. `stored.py` also compiles this file with the scenarios
//! and the libraries of a release, so it uses nothing of oncebox.

use std::collections::{BTreeMap, HashMap};

use aws_sdk_dynamodb::types::AttributeValue;

pub(crate) type Tables = BTreeMap<&'static str, Vec<HashMap<String, AttributeValue>>>;
/// The tables of each scenario.
pub(crate) type Stored = BTreeMap<String, BTreeMap<String, Vec<serde_dynamo::Item>>>;

/// Declares `write_all` and `open_all` for these modules, and the two tests through which `stored.py` calls them.
macro_rules! scenarios {
    ($($name:ident),*) => {
        fn write_all() -> scenarios::Stored {
            [
                $((stringify!($name), scenarios::run($name::write())),)*
                ("discarded_call", scenarios::run(since_f67e256::write_discarded_call())),
            ]
            .map(|(name, tables)| (name.to_owned(), scenarios::to_stored(tables)))
            .into()
        }

        fn open_all(stored: scenarios::Stored) {
            assert!(!stored.is_empty());
            for (name, tables) in stored {
                println!("opening {name}");
                let tables = scenarios::from_stored(tables);
                match name.as_str() {
                    $(stringify!($name) => scenarios::run($name::open(tables)),)*
                    "discarded_call" => scenarios::run(since_f67e256::open_discarded_call(tables)),
                    _ => panic!("no scenario opens {name}"),
                }
            }
        }

        #[test]
        #[ignore = "stored.py runs it"]
        fn write_file() {
            std::fs::write(std::env::var("STORED").unwrap(), serde_json::to_vec(&write_all()).unwrap()).unwrap();
        }

        #[test]
        #[ignore = "stored.py runs it"]
        fn open_file() {
            open_all(serde_json::from_slice(&std::fs::read(std::env::var("STORED").unwrap()).unwrap()).unwrap());
        }
    };
}

/// Runs one half of a scenario. Its clock starts at 08:00, and moves only when it waits.
pub(crate) fn run<T>(half: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap().block_on(half)
}

pub(crate) fn to_stored(tables: Tables) -> BTreeMap<String, Vec<serde_dynamo::Item>> {
    tables.into_iter().map(|(name, rows)| (name.to_owned(), rows.into_iter().map(Into::into).collect())).collect()
}

pub(crate) fn from_stored(tables: BTreeMap<String, Vec<serde_dynamo::Item>>) -> Tables {
    tables.into_iter().map(|(name, rows)| (&*name.leak(), rows.into_iter().map(Into::into).collect())).collect()
}
