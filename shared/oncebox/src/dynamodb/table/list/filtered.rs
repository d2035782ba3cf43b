//! Keeps the filter of a list from showing what it has skipped, and from testing what an index lacks.

use aws_sdk_dynamodb::operation::query::QueryInput;

use super::query::{List, ListPage};
use crate::dynamodb::database::Database;
use crate::dynamodb::guard::View;
use crate::dynamodb::store::{Item, StoreError};

/// How many times its limit a page for a client reads to find a row.
const MAX_READS: usize = 10;

impl Database {
    /// Reads a page whose token names a row of that page, because a client can decode it.
    pub(crate) async fn page_for_client(&self, list: &List, view: View) -> Result<ListPage<Item>, StoreError> {
        let mut list = list.clone();
        for _ in 0..MAX_READS {
            let ListPage { items, next } = self.list(&list, false, view).await?;
            if next.is_none() || !items.is_empty() {
                let next = next.and(items.last()).map(|last| list.token_after(last)).transpose()?;
                return Ok(ListPage { items, next });
            }
            list = list.after(next);
        }
        let problem = format!(
            "the filter has skipped {MAX_READS} times the limit of the page, and a token would show the client the key of a \
             skipped row; select the rows by their keys, with begins_with or an index that has only them, or increase the limit"
        );
        Err(list.error("request", problem))
    }

    /// Fails unless the index of a list projects these fields, which the rows of `request` lack. A global index refuses to return
    /// other fields. A local one fetches them from the table, so the same rows then have them.
    pub(super) async fn require_projection(
        &self,
        list: &List,
        mut request: QueryInput,
        fields: &[&str],
    ) -> Result<(), StoreError> {
        let aliases = Vec::from_iter((0..fields.len()).map(|position| format!("#field{position}")));
        request.projection_expression = Some(aliases.join(", "));
        request.limit = if list.may_be_local() { request.limit } else { Some(1) };
        let names = aliases.into_iter().zip(fields.iter().map(|field| (*field).to_owned()));
        request.expression_attribute_names.get_or_insert_default().extend(names);

        match self.read(|| self.store().list(request.clone())).await {
            Ok(page) if !list.may_be_local() || page.items.iter().all(Item::is_empty) => return Ok(()),
            // The same request has succeeded without the fields.
            Err(error) if error.code != "ValidationException" => return Err(error),
            Ok(_) | Err(_) => {}
        }
        let problem = format!(
            "the index does not project all of the fields {fields:?} that the filter tests; add them to its projection, or \
             read each row with get_item and test that"
        );
        Err(list.error("request", problem))
    }
}
