//! Prints a story as a tree, in which an event hangs below the consumer that emitted it.

use super::screen::{Print, Screen};
use crate::commands::trace::story::{Event, Request, Step, Timeline, Trace, What};
use crate::text::{Text, text};
use crate::wording;

impl Print for Trace {
    fn print(&self, screen: &mut Screen) {
        if !self.story.is_empty() {
            screen.line("TIME (UTC)");
        }
        for root in &self.story {
            event(root).print("", "", screen);
            screen.line("");
        }
        super::timers::table(&self.timers, screen);
        let actions = self.actions.iter().map(|one @ Request { action, .. }| {
            [wording::time(action.at), action.user.clone(), action.name.clone(), one.result()]
        });
        screen.table(["REQUESTED (UTC)", "BY", "COMMAND", "RESULT"], actions);
        let ending = self.ending() + ".";
        if self.has_problem() || self.has_doubt() {
            screen.line(ending);
        } else {
            screen.all_clear(&ending);
        }
        self.limits.iter().for_each(|limit| screen.line(limit));
        screen.list("Left out", self.left_out.clone());
        screen.list("Warnings", self.warnings.iter().map(ToString::to_string));
        // Without the entity, this command has a placeholder, and the further check finds the entity.
        let is_useful = !self.focus.aggregate.is_empty() || self.further_checks.is_empty();
        let whole_story = self.whole_story.clone().filter(|_| is_useful);
        screen.list("Other events of its entity can have stopped. For the whole story", whole_story);
        screen.before_replay(&self.before_replay);
        screen.conditional(self.conditional.iter().chain(&self.discards));
        screen.next(self.next.clone());
    }
}

struct Node {
    at: Option<i64>,
    text: Text,
    /// Why the chain has stopped here.
    cause: Option<Text>,
    children: Vec<Node>,
}

fn event(parent: &Event) -> Node {
    let Timeline { event_id, event_type, aggregate, .. } = &parent.timeline;
    let mut caused: Vec<&Event> = parent.caused.iter().collect();
    let mut children = Vec::new();
    for step @ Step { at, who, what, detail, .. } in &parent.shown_steps() {
        let mark = if step.is_applied_since { "◀ APPLIED SINCE" } else { "◀ STOPPED HERE" };
        let (end, cause) = if step.is_stop() { (mark.into(), Some(detail.clone())) } else { (detail.clone(), None) };
        let emitted = caused.extract_if(.., |one| *what == What::Applied && one.emitted_by.as_ref() == Some(who));
        let text = text!("{who} {}{}", what.name(), if end.is_empty() { "" } else { "  " }) + end;
        children.push(Node { at: *at, text, cause, children: emitted.map(event).collect() });
    }
    for (who, filter) in &parent.refused_by {
        children.push(Node {
            at: None,
            text: text!("{who} refuses it by its filter  {filter}"),
            cause: None,
            children: Vec::new(),
        });
    }
    children.extend(caused.into_iter().map(event));
    Node { at: None, text: format!("{event_type}  {event_id}  {aggregate}").trim().into(), cause: None, children }
}

impl Node {
    fn print(&self, branch: &str, indent: &str, screen: &mut Screen) {
        let first = format!("{:23}  {branch}", self.at.map(wording::time).unwrap_or_default());
        let further = format!("{:23}  {indent}{} ", "", if self.children.is_empty() { ' ' } else { '│' });
        screen.branch(&first, &further, &self.text);
        if let Some(cause) = &self.cause {
            screen.branch(&further, &further, cause);
        }
        for (index, child) in self.children.iter().enumerate() {
            let (branch, below) = if index + 1 == self.children.len() { ("└─", "  ") } else { ("├─", "│ ") };
            child.print(&format!("{indent}{branch} "), &format!("{indent}{below} "), screen);
        }
    }
}
