//! The command line. Each command defines its own options.

use clap::builder::NonEmptyStringValueParser;
use clap::{Parser, Subcommand};
use clap_complete::Shell;

use crate::commands::erase::Erase;
use crate::commands::events::Events;
use crate::commands::operator::Writing;
use crate::commands::quarantine::edit::Edit;
use crate::commands::quarantine::filter::Filter;
use crate::commands::quarantine::resolve::Resolve;
use crate::commands::quarantine::targets::Targets;
use crate::commands::replay::Replay;
use crate::commands::switch::Switch;
use crate::commands::timers::Target;
use crate::deployment::scope::Scope;
use crate::tables::entity::Entity;

/// Shows what happened to each event of a system with oncebox, and repairs what failed.
#[derive(Debug, Parser)]
#[command(name = "oncebox", version, arg_required_else_help = true, after_help = AFTER_HELP)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) scope: Scope,
    /// Print JSON instead of tables
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: Command,
}

const AFTER_HELP: &str = "\
Examples:
  See how the system is:
    oncebox status --system shop
  See what happened to an event:
    oncebox trace 01940c1e-…
  List the messages that need a person:
    oncebox quarantine list
  Complete commands in bash, or in zsh, fish, elvish or powershell:
    oncebox completion bash

Tables, queues and topics are found through the settings of the deployed functions. Without --system, --stack and
--function, all functions of the Region are read that have settings of oncebox. Account, Region and endpoint come from the
same variables and profiles as for the AWS command line, such as AWS_PROFILE, AWS_REGION and AWS_ENDPOINT_URL.

Exit status: 0 all is well, 1 something needs a person, 2 wrong arguments, 3 the answer could not be found out,
130 interrupted, or the answer to the question was no.";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show backlog, queues, retries and quarantine
    #[command(after_help = "Example:\n  oncebox status --system shop")]
    Status,
    /// Show what happened to an event or an entity, and what to do next
    #[command(after_help = "\
Examples:
  An event:
    oncebox trace 01940c1e-7a50-7000-8000-000000000042
  An event whose source is no function of the system:
    oncebox trace '/shop/orders#42'
  An entity with its events, their consumers, and what these caused:
    oncebox trace 'Order#order-42'")]
    Trace {
        /// An event as ID or SOURCE#ID, or an entity as ID or TYPE#ID
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        event: String,
    },
    /// List, repair or discard messages that need a person
    #[command(subcommand)]
    Quarantine(Quarantine),
    /// List, fire or cancel waiting timers
    #[command(subcommand)]
    Timers(Timers),
    /// Remove the payload of an entity from timers, quarantine and kept events
    #[command(after_help = "\
Examples:
  See what would be erased:
    oncebox erase 'Order#order-42' --dry-run
  Search whole tables for an id, which only one type may have:
    oncebox erase order-42

Its timers never fire, and its messages in quarantine are never applied. Inbox keys stay. The exit status is 1 if payload
was found that is still there. Run the same command again to continue after an interruption.")]
    Erase(Erase),
    /// Publish kept events again; consumers that have applied one see a duplicate
    #[command(after_help = "\
Examples:
  Repair a loss:
    oncebox replay --missing --consumer billing --aggregate 'Order#order-42'
  Let a new consumer catch up:
    oncebox replay --catch-up --consumer shipping --from 2026-12-17 --rate 500
  Read another service's events:
    oncebox replay --catch-up --consumer ledger --outbox shop-outbox --dry-run
  Plan the redo after a restore from a backup:
    oncebox replay --restore --dry-run

Only events that the outbox keeps can be replayed (KeepDays in its template, OUTBOX_KEEP_DAYS on relay and sweeper).")]
    Replay(Replay),
    /// Compare which events were written, published and applied
    #[command(after_help = "\
Example:
  oncebox reconcile --from 2026-12-17T00:00:00Z

Without --until, events of the last minute are left out, because they can still be on their way.")]
    Reconcile {
        #[command(flatten)]
        events: Events,
        /// Differences to print
        #[arg(long, default_value_t = 20, value_name = "COUNT")]
        limit: usize,
    },
    /// Stop delivering messages to a consumer; its queue keeps them
    #[command(after_help = "Example:\n  oncebox pause payment --dry-run")]
    Pause(Switch),
    /// Deliver messages to a paused consumer again
    #[command(after_help = "Example:\n  oncebox resume payment")]
    Resume {
        #[command(flatten)]
        switch: Switch,
        /// Resume it although it has RESTORE_SPAN, and no finished redo is recorded
        #[arg(long)]
        with_span: bool,
    },
    /// Check the deployed system for mistakes
    #[command(after_help = "Example:\n  oncebox doctor --system shop")]
    Doctor,
    /// Show the same in the browser, live
    #[command(after_help = "\
Example:
  oncebox ui --allow-writes

The page is available only on this machine, at the address that is printed. It can change nothing without --allow-writes.")]
    Ui {
        /// The port; 0 chooses a free one
        #[arg(long, default_value_t = 0)]
        port: u16,
        /// Allow to edit, redrive, discard and resolve messages, to fire and cancel timers, and to pause consumers
        #[arg(long)]
        allow_writes: bool,
    },
    /// Print the completion script of a shell
    #[command(after_help = "Example:\n  oncebox completion bash > ~/.local/share/bash-completion/completions/oncebox")]
    Completion {
        /// The shell
        shell: Shell,
    },
}

impl Command {
    /// Returns whether it only reads, or changes only one function, which it refuses to guess.
    pub(crate) fn is_safe_across_stages(&self) -> bool {
        matches!(
            self,
            Self::Status
                | Self::Trace { .. }
                | Self::Quarantine(Quarantine::List { .. } | Quarantine::Show { .. })
                | Self::Timers(Timers::List { .. } | Timers::Show { .. })
                | Self::Reconcile { .. }
                | Self::Pause(_)
                | Self::Resume { .. }
                | Self::Replay(Replay { consumer: Some(_), outbox: Some(_), .. })
                | Self::Doctor
                | Self::Ui { allow_writes: false, .. }
        )
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Quarantine {
    /// List the messages, and save the list for redrive and discard
    #[command(after_help = "\
Example:
  oncebox quarantine list --consumer billing --error 'account does not exist'
  oncebox quarantine redrive list-3f9a2c")]
    List {
        #[command(flatten)]
        filter: Filter,
        /// Messages to print; the saved list has all
        #[arg(long, default_value_t = 20, value_name = "COUNT")]
        limit: usize,
    },
    /// Show one message, or those of a list
    #[command(after_help = "\
Examples:
  oncebox quarantine show 01940c1e-… --body
  oncebox quarantine show list-3f9a2c --body --json >> bodies.json")]
    Show {
        /// The id of the event or of the message, or a list that `quarantine list` has saved
        #[arg(value_name = "EVENT_OR_LIST", value_parser = NonEmptyStringValueParser::new())]
        event: String,
        /// The consumer, if the event is in quarantine for several
        #[arg(long, value_name = "NAME")]
        consumer: Option<String>,
        /// Also print the body and the stored response to its call, which can contain personal data
        #[arg(long)]
        body: bool,
    },
    /// Correct the body of a message, which stays in quarantine until you redrive it
    #[command(after_help = "\
Examples:
  Open the body with the program in EDITOR:
    oncebox quarantine edit 01940c1e-…
  Take the body from a file:
    oncebox quarantine edit 01940c1e-… --file order.json")]
    Edit(Edit),
    /// Send messages back to the queues that they came from
    #[command(after_help = "\
Examples:
  oncebox quarantine redrive 01940c1e-…
  oncebox quarantine redrive list-3f9a2c --rate 20

Run the same command again to continue after an interruption: what was sent is no longer in quarantine.")]
    Redrive {
        #[command(flatten)]
        targets: Targets,
        /// Send an event whose destination has left ROUTES to where such events go now
        #[arg(long)]
        current_route: bool,
        /// Send a message without event times that is older than the inbox window. First remove the events that were applied
        #[arg(long)]
        ignore_age: bool,
        /// Also send a FIFO message after later events of its entity. Only if the order does not matter, or with `Upsert::next`
        #[arg(long)]
        out_of_order: bool,
    },
    /// Remove messages without processing them
    #[command(after_help = "\
Examples:
  Before any discard, save this output, because the body can be the only copy:
    oncebox quarantine show 01940c1e-… --consumer billing --body --json
  Let no copy of the event be applied:
    oncebox quarantine discard 01940c1e-… --consumer billing --final
  Remove only the message, and accept that a later copy can be applied:
    oncebox quarantine discard 01940c1e-… --consumer billing
  Remove some messages of a list:
    oncebox quarantine discard list-3f9a2c --contains test@example.com

To apply an event by hand, first save its body, and discard it with --final.")]
    Discard {
        #[command(flatten)]
        targets: Targets,
        /// Also make every later copy of the event a duplicate. This cannot be undone
        #[arg(long = "final")]
        is_final: bool,
    },
    /// Say whether a call to a provider was carried out, and send the message back to its queue
    #[command(after_help = "\
Examples, after you have asked the provider:
  It has carried out the call:
    oncebox quarantine resolve 01940c1e-… --executed --status 202
  It has not:
    oncebox quarantine resolve 01940c1e-… --not-executed
  Its stored response is pending or empty, and a file has the final body:
    oncebox quarantine resolve 01940c1e-… --executed --status 200 --file response.json
  Its stored response is a refusal, and it has done nothing:
    oncebox quarantine resolve 01940c1e-… --refused

After an earlier resolution of the event, paste the command from `oncebox trace`, which names the call.
--executed replaces the whole stored response, so give each header that the handler reads with --header.")]
    Resolve(Resolve),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Timers {
    /// List the timers, the soonest first
    #[command(after_help = "Examples:\n  oncebox timers list\n  oncebox timers list 'Order#order-42'")]
    List {
        /// Only timers of this entity, as TYPE#ID or its id
        entity: Option<Entity>,
        /// Timers to print
        #[arg(long, default_value_t = 20, value_name = "COUNT")]
        limit: usize,
    },
    /// Show the timers of an entity
    #[command(after_help = "Example:\n  oncebox timers show 'Order#order-42' unpaid --body")]
    Show {
        #[command(flatten)]
        target: Target,
        /// Also print the event, which can contain personal data
        #[arg(long)]
        body: bool,
    },
    /// Make a timer due now, so that it fires within a minute
    #[command(after_help = "Example:\n  oncebox timers fire 'Order#order-42' unpaid")]
    Fire {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        writing: Writing,
    },
    /// Remove a timer, so that its event never occurs
    #[command(after_help = "Example:\n  oncebox timers cancel 'Order#order-42' unpaid --dry-run")]
    Cancel {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        writing: Writing,
    },
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn resolve_without_an_answer_names_both() {
        let error = Arguments::try_parse_from(["oncebox", "quarantine", "resolve", "42"]).unwrap_err().to_string();
        assert!(error.contains("--executed|--not-executed"), "{error}");
    }

    #[test]
    fn an_empty_text_selects_nothing() {
        // This is what a shell passes for a variable that is not set.
        for command in [
            "trace ID",
            "erase ID",
            "timers list ID",
            "timers cancel ID",
            "timers cancel order-1 ID",
            "quarantine show ID",
            "quarantine edit ID",
            "quarantine resolve ID --executed",
            "quarantine discard ID",
            "quarantine discard list-1 --contains ID",
            "quarantine discard list-1 --error ID",
            "quarantine list --type ID",
        ] {
            let arguments = |id| {
                format!("oncebox {command}")
                    .split(' ')
                    .map(|word| if word == "ID" { id } else { word }.to_owned())
                    .collect::<Vec<_>>()
            };
            assert!(Arguments::try_parse_from(arguments("42")).is_ok(), "{command}");
            assert!(Arguments::try_parse_from(arguments("")).is_err(), "{command}");
        }
    }

    #[test]
    fn the_arguments_are_consistent_and_every_command_has_an_example() {
        let mut command = Arguments::command();
        command.build();
        command.clone().debug_assert();
        let mut commands = vec![&command];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().filter(|command| command.get_name() != "help"));
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let has_example = command.has_subcommands() || help.contains("  oncebox ");
            assert!(has_example, "{} has no example", command.get_name());
        }
    }
}
