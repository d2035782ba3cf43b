//! The contestant's process and the Lambda Runtime API that it asks for invocations.

use std::error::Error;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{fs, thread};

use crate::http::{self, Request, Response};
use crate::usual::Usual;
use crate::work::{Payload, Work};
use crate::{Figures, Options, Program, settings};

/// Longest silence of a contestant: Powertools needs some seconds for 100 events at 5 ms per call.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Contestant {
    process: Process,
    /// The open request for the next invocation.
    next: RuntimeCall,
    payload: Payload,
    batch: u32,
    work: Arc<Mutex<Work>>,
    aws_calls: Arc<AtomicU32>,
    /// Time from the start of the process to its response for the first event.
    first_event: Duration,
    /// Time in invocations since the last reset.
    pub(crate) busy: Duration,
    /// Events since the last reset.
    events: u32,
    /// CPU time until the last reset.
    cpu: Duration,
}

/// A request to the Runtime API, which [`Contestant`] answers, while the server's threads answer AWS calls.
struct RuntimeCall {
    request: Request,
    reply: SyncSender<Response>,
}

impl Contestant {
    /// Starts the process and waits until it is ready for events.
    pub(crate) fn start(program: &Program, options: &Options) -> Result<Self, Box<dyn Error>> {
        let payload = Payload::read(&program.sample, options)?;
        let (work, aws_calls) = (Arc::new(Mutex::new(Work::of(options))), Arc::<AtomicU32>::default());
        let (sender, runtime_calls) = mpsc::channel();
        let latency = Duration::from_millis(options.latency_ms);
        let port = http::serve({
            let (work, aws_calls) = (Arc::clone(&work), Arc::clone(&aws_calls));
            move |request| {
                if request.path.starts_with("/2018-06-01/runtime/") {
                    let (reply, response) = mpsc::sync_channel(1);
                    sender.send(Ok(RuntimeCall { request, reply })).ok()?;
                    return response.recv().ok();
                }
                aws_calls.fetch_add(1, Ordering::Relaxed);
                thread::sleep(latency);
                match lock(&work).call(&request) {
                    Ok(body) => {
                        Some(Response { is_refusal: body.starts_with(r#"{"__type""#), body, ..Response::default() })
                    }
                    Err(error) => {
                        // Without a receiver, the run has ended.
                        let _ = sender.send(Err(error));
                        None
                    }
                }
            }
        })?;
        let (executable, arguments) = program.command.split_first().ok_or("the command is missing")?;
        let mut command = Command::new(executable);
        command.args(arguments).envs(settings::all(port)).stdin(Stdio::null()).stdout(Stdio::null());
        if matches!(options.usual, Some(Usual::Call(()))) {
            command.envs(settings::of_calls(port));
        }
        if std::env::var_os("LOG").is_none() {
            command.stderr(Stdio::null());
        }
        let start = Instant::now();
        let mut process = Process { child: command.spawn()?, runtime_calls };
        let next = process.request("/next")?;
        let (first_event, busy, cpu) = Default::default();
        let mut contestant =
            Self { process, next, payload, batch: 1, work, aws_calls, first_event, busy, events: 0, cpu };
        contestant.invoke()?;
        Ok(Self { first_event: start.elapsed(), batch: options.batch, ..contestant })
    }

    pub(crate) fn reset(&mut self) -> Result<(), Box<dyn Error>> {
        (self.busy, self.events, self.cpu) = (Duration::ZERO, 0, self.process.cpu()?);
        self.aws_calls.store(0, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn figures(&self) -> Result<Figures, Box<dyn Error>> {
        let events = f64::from(self.events);
        Ok(Figures {
            cpu_us_per_event: (self.process.cpu()? - self.cpu).as_secs_f64() * 1e6 / events,
            events_per_second: events / self.busy.as_secs_f64(),
            calls_per_event: f64::from(self.aws_calls.load(Ordering::Relaxed)) / events,
            peak_mib: self.process.peak_mib()?,
            first_event_ms: self.first_event.as_secs_f64() * 1e3,
        })
    }

    /// Hands out one invocation and checks its result.
    pub(crate) fn invoke(&mut self) -> Result<(), Box<dyn Error>> {
        let body = lock(&self.work).invocation(&mut self.payload, self.batch)?;
        #[allow(clippy::disallowed_methods, reason = "Lambda states deadlines in real time")]
        let deadline = SystemTime::now().duration_since(UNIX_EPOCH)? + TIMEOUT;
        let headers = format!(
            "content-type: application/json\r\nlambda-runtime-aws-request-id: 1\r\nlambda-runtime-deadline-ms: {}\r\n\
             lambda-runtime-invoked-function-arn: arn:aws:lambda:us-east-1:123456789012:function:bench\r\n",
            deadline.as_millis()
        );
        let start = Instant::now();
        self.next.reply.send(Response { headers, body, ..Response::default() })?;
        let response = self.process.request("/response")?;
        self.busy += start.elapsed();
        lock(&self.work).check(&response.request.body)?;
        response.reply.send(Response::default())?;
        self.next = self.process.request("/next")?;
        self.events += self.batch;
        Ok(())
    }
}

struct Process {
    child: Child,
    runtime_calls: Receiver<Result<RuntimeCall, String>>,
}

impl Process {
    /// Waits for a request whose path has this end.
    fn request(&mut self, end: &str) -> Result<RuntimeCall, String> {
        let start = Instant::now();
        while start.elapsed() < TIMEOUT {
            if let Ok(call) = self.runtime_calls.recv_timeout(Duration::from_millis(100)) {
                let call = call?;
                let Request { path, body, .. } = &call.request;
                if !path.ends_with(end) {
                    return Err(format!("it called {path} and not {end}: {}", String::from_utf8_lossy(body)));
                }
                return Ok(call);
            }
            if let Ok(Some(status)) = self.child.try_wait() {
                return Err(format!("its process ended with {status}; LOG=1 shows its log"));
            }
        }
        Err(format!("it did not call {end} within {TIMEOUT:?}"))
    }

    /// CPU time so far, in user and kernel mode.
    fn cpu(&self) -> Result<Duration, Box<dyn Error>> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        // The fields after the program's name, which is in parentheses. A tick has 10 ms.
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks = fields.skip(11).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?;
        Ok(Duration::from_millis(10 * ticks))
    }

    fn peak_mib(&self) -> Result<f64, Box<dyn Error>> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let kib = status.split("VmHWM:").nth(1).and_then(|rest| rest.split_whitespace().next());
        Ok(kib.unwrap_or_default().parse::<f64>()? / 1024.0)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn lock(work: &Mutex<Work>) -> MutexGuard<'_, Work> {
    work.lock().unwrap_or_else(PoisonError::into_inner)
}
