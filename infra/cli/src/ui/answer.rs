//! Runs the command of a request, and sends its page.

use maud::{Html, html};
use tokio::sync::{Mutex, mpsc};

use super::live::Live;
use super::repair::{self, ASKED, Form, Reply};
use super::request::{
    Change, Deliveries, Repair, Request, Selected, SelectedTimer, Submitted, TimerAction, TimerSearch,
};
use super::submissions::{Answer, Submissions};
use super::views::{self, frame, parts};
use crate::aws::Aws;
use crate::commands::quarantine::{list, show};
use crate::commands::status::figures::MAX_COUNTED;
use crate::commands::{doctor, switch, timers, trace};
use crate::deployment::discovery;
use crate::deployment::scope::Scope;
use crate::deployment::system::Setting;
use crate::failure::Failure;
use crate::progress::{self, Progress};
use crate::tables::entity::Entity;
use crate::tables::timers::CHANGED;
use crate::text::text;

/// Messages on the page of the quarantine, and timers on theirs.
const MAX_MESSAGES: usize = 200;

pub(super) struct Ui<'a> {
    pub(super) aws: &'a Aws,
    pub(super) scope: &'a Scope,
    pub(super) live: &'a Live,
    pub(super) submissions: &'a Submissions,
    /// Lets repairs take turns. After a double click, both would otherwise find the message unchanged.
    pub(super) repairing: Mutex<()>,
    /// The stacks and the Region.
    pub(super) place: String,
    pub(super) allow_writes: bool,
}

impl Ui<'_> {
    /// Sends the frame at once, then the progress, then the content.
    pub(super) async fn answer(&self, request: Request, browser: mpsc::Sender<String>) {
        let (start, end) = frame::around(request.title(), request.searched(), &self.place, self.allow_writes);
        // Sending fails if the browser does not wait any more.
        let _ = browser.send(start).await;
        let show = |progress: Progress| {
            let _ = browser.try_send(parts::progress(&progress).into_string());
            !browser.is_closed()
        };
        let aws = self.aws.without_gaps();
        let writes = matches!(request, Request::Result(_));
        let content = tokio::select! {
            content = progress::for_browser(Box::pin(self.content(&aws, request)), show) => content,
            // What writes ends by itself, between two messages.
            () = browser.closed(), if !writes => return,
        };
        let _ = browser.send(with_gaps(&aws, content).into_string() + &end).await;
    }

    async fn content(&self, aws: &Aws, request: Request) -> Result<Html, Failure> {
        // A function may have been deployed since the last request.
        let find = || discovery::find(aws, self.scope);
        let is_whole = || aws.gaps.all().is_empty();
        Ok(match request {
            Request::Overview if self.allow_writes => {
                // The live part names what cannot be read, and tries again.
                views::overview::page(discovery::find(&aws.without_gaps(), self.scope).await.ok().as_ref())
            }
            Request::Overview => views::overview::page(None),
            Request::Trace(Selected { event, .. }) | Request::Message(Selected { event, .. })
                if event.trim().is_empty() =>
            {
                return Err(Failure::Usage("type the id of an event or an entity".into()));
            }
            Request::Trace(Selected { event, .. }) => {
                let system = find().await?;
                let trace = trace::run(aws, &system, &event).await;
                views::story::page(&trace, &system.scope, is_whole(), self.allow_writes)
            }
            Request::Message(Selected { event, consumer, body }) => {
                let only = Some(&*consumer).filter(|consumer| !consumer.is_empty());
                let system = find().await?;
                let details = show::show(aws, &system, &event, only, body).await?;
                let mut open_calls = Vec::new();
                for message in &details.messages {
                    open_calls.push(aws.gaps.note(repair::open_call(aws, &system, message).await).flatten());
                }
                views::message::page(&details, &open_calls, &system.scope, self.allow_writes)
            }
            Request::Quarantine(search) => {
                let (system, filter) = (find().await?, search.filter());
                let list = list::list(aws, &system, &filter, MAX_MESSAGES, MAX_COUNTED).await?;
                let providers = repair::providers(aws, &system, &list.messages).await;
                views::quarantine::page(&system, &filter, &list, &providers, is_whole(), self.allow_writes)
            }
            Request::Timers(TimerSearch { entity }) => {
                let (system, entity) = (find().await?, entity.trim());
                if system.values(Setting::TimersTable).is_empty() && is_whole() {
                    return Ok(views::timers::unused());
                }
                let only = (!entity.is_empty()).then(|| parse(entity)).transpose()?;
                let list = timers::list(aws, &system, only.as_ref(), MAX_MESSAGES).await?;
                views::timers::page(&list, entity, is_whole(), self.allow_writes)
            }
            Request::Timer(SelectedTimer { entity, event, body }) => {
                let details = timers::show(aws, &find().await?, &timer(&entity, event)?, body).await?;
                views::timers::details(&details, self.allow_writes)
            }
            Request::Doctor => views::doctor::page(&doctor::run(aws, find().await?).await?, is_whole()),
            Request::Result(Submitted { number }) => {
                // The gaps belong to the answer that is kept.
                let aws = aws.without_gaps();
                let make = async |change: Change| {
                    let mut stopped = None;
                    let typed = if let Change::Repair(Repair::Edit(new)) = &change { Some(new.clone()) } else { None };
                    let content = match (Box::pin(self.change(&aws, change, number, &mut stopped)).await, typed) {
                        (Err(failure), Some(new)) => Ok(views::message::failed_edit(&failure, &new)),
                        (content, _) => content,
                    };
                    Answer { page: with_gaps(&aws, content), stopped }
                };
                self.submissions.answer(number, make).await
            }
        })
    }

    /// Makes a change, unless the state that its page has shown is gone. `stopped` gets the notice of work that ends early.
    async fn change(
        &self,
        aws: &Aws,
        change: Change,
        number: u64,
        stopped: &mut Option<Html>,
    ) -> Result<Html, Failure> {
        let system = &discovery::find(aws, self.scope).await?;
        Ok(match change {
            Change::Repair(form) => {
                let _turn = self.repairing.lock().await;
                match repair::run(aws, system, form).await? {
                    Reply::Done(done, events) => {
                        *stopped = done.is_interrupted.then(|| views::actions::stopped(&done, number));
                        views::actions::done(&done, &events)
                    }
                    Reply::Unchanged(page) => page,
                }
            }
            Change::Timer(TimerAction { entity, event, due_at, verb }) => {
                let target = timer(&entity, event)?;
                if timers::show(aws, system, &target, false).await?.timers.iter().any(|timer| timer.due_at != due_at) {
                    return Err(Failure::Usage(CHANGED.into()));
                }
                views::timers::changed(&timers::change(aws, system, &Form::Confirmed, verb, &target, ASKED).await?)
            }
            Change::Switch(Deliveries { consumer, enable }) => {
                let function = system.consumer(&consumer)?;
                if enable && !function.has_paused_queue() {
                    return Err(Failure::Usage(text!("{consumer} is not paused")));
                } else if !enable && function.is_paused() {
                    return Err(Failure::Usage(text!("{consumer} is already paused")));
                }
                let options = switch::Switch { consumer, writing: ASKED, with_span: false };
                let switched = switch::run(aws, system, &Form::Confirmed, &options, enable).await?;
                self.live.forget_deployment();
                views::actions::switched(&switched, &options.consumer)
            }
        })
    }
}

fn with_gaps(aws: &Aws, content: Result<Html, Failure>) -> Html {
    html! { (parts::unread(&aws.gaps.all())) (content.unwrap_or_else(|failure| parts::failure(&failure))) }
}

fn parse(entity: &str) -> Result<Entity, Failure> {
    entity.parse().map_err(|remedy| Failure::Usage(text!("this is no entity; {remedy}")))
}

fn timer(entity: &str, event: String) -> Result<timers::Target, Failure> {
    Ok(timers::Target { entity: parse(entity)?, name: None, event_type: None, shown: Some(event) })
}
