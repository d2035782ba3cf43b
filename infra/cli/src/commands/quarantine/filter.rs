//! Selects messages in quarantine.

use std::pin::pin;

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser};
use futures::stream::{self, StreamExt, TryStreamExt};
use oncebox::dynamodb::Item;
use oncebox::operations::{Quarantine, Summary};
use oncebox::quarantine::Reason;
use serde::Deserialize;

use super::saved_list::SavedList;
use crate::aws::Aws;
use crate::deployment::system::CONCURRENT_REQUESTS;
use crate::failure::Failure;
use crate::progress;
use crate::shell::Options;
use crate::tables::quarantined::Case;

/// Selects messages in quarantine. The page has the same parameters, where an empty one selects messages without a value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Deserialize)]
pub(crate) struct Filter {
    /// Only messages of this consumer, relay or sweeper
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    /// Only messages with this reason
    #[arg(long, value_parser = PossibleValuesParser::new(Reason::ALL.iter().map(|reason| reason.as_str())))]
    pub(crate) reason: Option<String>,
    /// Only events of this type, in upper or lower case
    #[arg(long = "type", value_name = "EVENT_TYPE", value_parser = NonEmptyStringValueParser::new())]
    #[serde(rename = "type")]
    pub(crate) event_type: Option<String>,
    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) text: TextFilter,
}

/// Selects messages by their text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args, Deserialize)]
pub(crate) struct TextFilter {
    /// Only messages whose error contains this text, in upper or lower case
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) error: Option<String>,
    /// Only messages whose body contains this text in the same case, such as a customer's id
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    // In a browser, a form's field with this name would hide the form's method `contains`.
    #[serde(rename = "body")]
    pub(crate) contains: Option<String>,
}

impl TextFilter {
    fn matches_error(&self, error: &str) -> bool {
        self.error.as_ref().is_none_or(|text| error.to_lowercase().contains(&text.to_lowercase()))
    }
}

impl Filter {
    /// Returns the filter as options of `quarantine list`, which accepts no empty value.
    pub(crate) fn options(&self) -> Options {
        let Self { consumer, reason, event_type, text: TextFilter { error, contains } } = self;
        [("consumer", consumer), ("reason", reason), ("type", event_type), ("error", error), ("contains", contains)]
            .into_iter()
            .fold(Options::NONE, |all, (name, value)| all.with_each(name, value.iter().filter(|one| !one.is_empty())))
    }
}

/// Returns the messages that the filter selects. The query has already selected the consumer.
pub(crate) async fn select(
    quarantine: &Quarantine,
    filter: &Filter,
    mut rows: Vec<Item>,
) -> Result<Vec<Summary>, Failure> {
    // A row that has its whole body needs no request to rule it out. Only the rows of messages have an owner.
    if let Some(text) = &filter.text.contains {
        rows.retain(|row| {
            let body = row.get("body").and_then(|body| body.as_s().ok());
            let may_match = row.contains_key("body_parts") || body.is_none_or(|body| body.contains(text));
            may_match && row.contains_key("owner")
        });
    }
    let is_selected = |summary: &Summary| {
        let reason = summary.reason.map(Reason::as_str).unwrap_or_default();
        filter.reason.as_ref().is_none_or(|selected| selected == reason)
            && filter
                .event_type
                .as_ref()
                .is_none_or(|event_type| event_type.to_lowercase() == summary.event_type.to_lowercase())
            && filter.text.matches_error(&summary.detail)
    };
    let selected = quarantine.summaries_of(rows).await?.into_iter().filter(is_selected);
    let Some(text) = &filter.text.contains else { return Ok(selected.collect()) };
    let loaded = stream::iter(selected).map(|summary| async move {
        let entry = quarantine.load(&summary.key).await?;
        Ok::<_, Failure>(entry.filter(|entry| entry.message.body.contains(text)).map(|_| summary))
    });
    let found: Vec<Option<Summary>> = loaded.buffered(CONCURRENT_REQUESTS).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Saves those messages as a new list whose error and body contain the texts, so that an action can read it twice.
/// `has_matched` decides for a message that has left quarantine.
pub(crate) async fn narrow(
    aws: &Aws,
    text: &TextFilter,
    cases: impl Iterator<Item = Result<Case, Failure>>,
    has_matched: impl Fn(&Case) -> bool,
) -> Result<String, Failure> {
    let progress = progress::reading("messages in quarantine");
    let checked = stream::iter(cases).map(|case| async {
        let case = case?;
        let entry = Quarantine::new(aws.database.clone(), case.table.as_str()).load(&case.key()).await?;
        progress.inc(1);
        let is_selected = match entry.map(|entry| entry.message) {
            Some(message) => {
                text.matches_error(&message.detail)
                    && text.contains.as_ref().is_none_or(|part| message.body.contains(part))
            }
            None => has_matched(&case),
        };
        Ok::<_, Failure>(is_selected.then_some(case))
    });
    let mut list = SavedList::create(aws)?;
    let mut checked = pin!(checked.buffered(CONCURRENT_REQUESTS));
    while let Some(case) = checked.next().await {
        if let Some(case) = case? {
            list.add(&case)?;
        }
    }
    progress.finish_and_clear();
    list.finish()
}
