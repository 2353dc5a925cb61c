//! A running program: one line of request, one line of response.
//!
//! * Every call ends within the timeout, and reads at most [`LINE_BYTES_MAX`].
//! * After a call has failed, the process group is dead.
//! * No error or warning contains one of the secrets that the program was given.

use std::collections::VecDeque;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use highwater_connect_api::{Error, ErrorKind, Result, Warnings, replace_secrets};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::warnings::{ProgramWarnings, ReportedWarning, WARNINGS_MAX};

/// The longest response, with its line feed.
pub(crate) const LINE_BYTES_MAX: usize = 8 << 20;
/// How much of a text is searched for secrets. It is more than is shown, so that no cut divides a secret.
const SEARCHED_BYTES_MAX: usize = 16 << 10;
/// How much an error shows of standard error or of the program's own message.
const MESSAGE_BYTES_MAX: usize = 2 << 10;
/// How much an error shows of an invalid line.
const EXCERPT_BYTES_MAX: usize = 200;
/// How long the exit of a process and the end of its output may be apart.
const EXIT_DELAY_MAX: Duration = Duration::from_secs(1);
/// The capacity of a pipe.
const READ_BYTES: usize = 64 << 10;

/// Leads the process group, and kills it when its standard input ends, as it does if the worker is killed. Linux's signal
/// at the death of a parent would not reach the program's children.
const GUARD: &str = "trap '' HUP INT QUIT TERM; read -r _; kill -s KILL 0";

const SPECIFICATION: &str =
    "Standard output is only for the responses of docs/connect/programs.md; log to standard error.";

/// A running program, with its pipes and its process group.
pub(crate) struct Process {
    path: PathBuf,
    group: Group,
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    stderr: Tail,
    timeout: Duration,
    secrets: Vec<String>,
    last_id: u64,
    warnings: ProgramWarnings,
}

/// A process group that is killed when this is dropped. Its guard is reaped only later, so the id cannot be reused.
struct Group {
    id: Pid,
    _guard: Child,
}

/// The end of a program's standard error. It is read all the time, so that the program never blocks on it.
struct Tail {
    bytes: Arc<Mutex<VecDeque<u8>>>,
    reader: JoinHandle<()>,
}

#[derive(Serialize)]
struct Request<'a, P> {
    id: u64,
    method: &'a str,
    params: P,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Response<T> {
    id: u64,
    result: Option<T>,
    error: Option<Reported>,
    warnings: Option<Vec<ReportedWarning>>,
    #[serde(default)]
    skipped: u64,
}

/// An error that the program reports.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reported {
    #[serde(default)]
    kind: ReportedKind,
    message: String,
    remedy: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ReportedKind {
    Config,
    Unavailable,
    #[default]
    Failed,
}

/// The result of a request that has none.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Nothing {}

/// What a program has printed, up to a line feed or the bound.
struct Line {
    bytes: Vec<u8>,
    /// Whether it came before the whole request was sent.
    is_early: bool,
}

/// Why there is no line.
enum Silence {
    TimedOut,
    Ended,
}

impl Process {
    /// Starts the program. Each request has `timeout`.
    pub fn spawn(path: &Path, timeout: Duration, secrets: Vec<String>, warnings: Warnings) -> Result<Self> {
        let group = Group::new()?;

        let mut command = Command::new(path);
        command.env_clear().env("LANG", "C.UTF-8").envs(std::env::var_os("PATH").map(|value| ("PATH", value)));
        command.current_dir(path.parent().unwrap_or(path)).process_group(group.id.as_raw_pid()).kill_on_drop(true);
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = spawned.map_err(|error| {
            Error::config(format_args!("cannot start the program {}: {error}", path.display()))
                .with_remedy("Make it executable, and install the interpreter that its first line names.")
        })?;

        let stdin = child.stdin.take().expect("standard input is piped");
        let stdout = BufReader::with_capacity(READ_BYTES, child.stdout.take().expect("standard output is piped"));
        let stderr = Tail::follow(child.stderr.take().expect("standard error is piped"));
        let warnings = ProgramWarnings::new(warnings);
        Ok(Self { path: path.to_owned(), group, child, stdin, stdout, stderr, timeout, secrets, last_id: 0, warnings })
    }

    /// Sends a request, and returns its result.
    pub async fn call<T: DeserializeOwned>(&mut self, method: &str, params: impl Serialize) -> Result<T> {
        self.last_id += 1;
        let mut request = serde_json::to_vec(&Request { id: self.last_id, method, params }).map_err(Error::failed)?;
        request.push(b'\n');

        let outcome = match self.exchange(&request).await {
            Ok(line) => self.parse(method, &line),
            Err(Silence::Ended) => Err(self.explain_end(method).await),
            Err(Silence::TimedOut) => {
                let cause = format!("it has not responded to {method} within {:?}", self.timeout);
                let remedy = "Flush standard output after each response. If it needs longer, raise program.timeout.ms.";
                Err(Error::failed(cause).with_remedy(remedy))
            }
        };
        match outcome {
            Ok(result) => Ok(result),
            Err(error) => Err(self.fail(error).await),
        }
    }

    /// Ends the program because a result of `method` is wrong.
    pub async fn refuse(&mut self, method: &str, why: impl Display) -> Error {
        let why = self.excerpt(why.to_string().as_bytes(), MESSAGE_BYTES_MAX);
        let error = Error::failed(format_args!("its result of {method} is invalid: {why}"));
        self.fail(error.with_remedy("Correct the program by docs/connect/programs.md.")).await
    }

    /// A message of the program as it may be shown.
    pub fn message(&self, text: &str) -> String {
        self.excerpt(text.as_bytes(), MESSAGE_BYTES_MAX)
    }

    /// Reads while it writes, since a program that prints instead of reading would block both sides.
    async fn exchange(&mut self, request: &[u8]) -> std::result::Result<Line, Silence> {
        let mut line = Vec::new();
        let mut is_sent = false;
        let mut stdout = (&mut self.stdout).take(LINE_BYTES_MAX as u64);
        let write = async {
            // If the program has closed its input, its output or its exit status says why.
            _ = self.stdin.write_all(request).await;
            is_sent = true;
            // The end of the write must not end the `select!`, which waits for the response.
            std::future::pending().await
        };
        // The program's children may keep its output open.
        let exit = async {
            _ = self.child.wait().await;
            sleep(EXIT_DELAY_MAX).await;
        };

        tokio::select! {
            biased;
            () = write => {}
            _ = stdout.read_until(b'\n', &mut line) => {}
            () = exit => return Err(Silence::Ended),
            () = sleep(self.timeout) => return Err(Silence::TimedOut),
        }

        if line.ends_with(b"\n") || line.len() == LINE_BYTES_MAX {
            Ok(Line { bytes: line, is_early: !is_sent })
        } else {
            Err(Silence::Ended)
        }
    }

    fn parse<T: DeserializeOwned>(&mut self, method: &str, Line { bytes: line, is_early }: &Line) -> Result<T> {
        let invalid = |why: &dyn Display| {
            let why = self.excerpt(why.to_string().as_bytes(), EXCERPT_BYTES_MAX);
            let line = self.excerpt(line, EXCERPT_BYTES_MAX);
            Error::failed(format_args!("it has printed an invalid response to {method} ({why}): {line}"))
                .with_remedy(SPECIFICATION)
        };
        if !line.ends_with(b"\n") {
            return Err(invalid(&format_args!("the line is longer than {LINE_BYTES_MAX} bytes")));
        }

        match serde_json::from_slice(line).map_err(|error| invalid(&error))? {
            Response { id, .. } if id != self.last_id => Err(invalid(&format_args!("the id must be {}", self.last_id))),
            Response { error: None, .. } if *is_early => Err(invalid(&"it has not read the request")),
            Response { warnings: Some(warnings), .. } if warnings.len() > WARNINGS_MAX => {
                Err(invalid(&format_args!("it has more than {WARNINGS_MAX} warnings")))
            }
            Response { result: Some(result), error: None, warnings, skipped, .. } => {
                self.report(warnings, skipped);
                Ok(result)
            }
            Response { result: None, error: Some(reported), .. } => Err(self.reported_error(method, reported)),
            Response { .. } => Err(invalid(&"it must have either a result or an error")),
        }
    }

    /// Converts the error in a response to `method`, and hides the secrets in it.
    fn reported_error(&self, method: &str, reported: Reported) -> Error {
        let kind = match reported.kind {
            ReportedKind::Config => ErrorKind::Config,
            ReportedKind::Unavailable => ErrorKind::Unavailable,
            ReportedKind::Failed => ErrorKind::Failed,
        };
        let cause = format!("{method} has failed: {}", self.message(&reported.message));
        Error { kind, cause, remedy: reported.remedy.map(|remedy| self.message(&remedy)) }
    }

    fn report(&mut self, warnings: Option<Vec<ReportedWarning>>, skipped: u64) {
        self.warnings.skip(skipped);
        if let Some(warnings) = warnings {
            let redacted: Vec<_> =
                warnings.into_iter().map(|warning| warning.redacted(|text| self.message(text))).collect();
            self.warnings.replace(&redacted);
        }
    }

    async fn explain_end(&mut self, method: &str) -> Error {
        match timeout(EXIT_DELAY_MAX, self.child.wait()).await {
            Ok(Ok(status)) => Error::failed(format_args!("it has ended ({status}) before it responded to {method}")),
            _ => Error::failed(format_args!("it has closed its standard output before it responded to {method}")),
        }
    }

    /// Kills the program, and adds its name and its last output to the error.
    async fn fail(&mut self, error: Error) -> Error {
        self.group.kill();
        let stderr = self.stderr.finish().await;
        let stderr = self.redact(&stderr);

        let mut error = error.about(format_args!("the program {}", self.path.display()));
        if !stderr.is_empty() {
            let start = stderr.ceil_char_boundary(stderr.len().saturating_sub(MESSAGE_BYTES_MAX));
            error.cause += &format!("; its standard error ends with:\n{}", &stderr[start..]);
        }
        error
    }

    fn excerpt(&self, bytes: &[u8], bytes_max: usize) -> String {
        let text = self.redact(&bytes[..bytes.len().min(SEARCHED_BYTES_MAX)]);
        let end = text.floor_char_boundary(bytes_max);
        [&text[..end], if end < text.len() { "..." } else { "" }].concat()
    }

    /// Text without secrets, also as JSON writes them, and without characters that would control a terminal.
    fn redact(&self, bytes: &[u8]) -> String {
        let masks = self.secrets.iter().flat_map(|secret| spellings(secret)).map(|secret| (secret, "[hidden]"));
        let text = replace_secrets(&String::from_utf8_lossy(bytes), masks);
        text.trim().replace(|character: char| character.is_control() && character != '\n', "\u{fffd}")
    }
}

impl Group {
    fn new() -> Result<Self> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", GUARD]).env_clear().process_group(0);
        let guard = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let guard =
            guard.map_err(|error| Error::failed(format_args!("cannot start /bin/sh, which programs need: {error}")))?;

        let id = guard.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)).expect("a new process has an id");
        Ok(Self { id, _guard: guard })
    }

    fn kill(&self) {
        // The call fails only if every process of the group has ended already.
        _ = kill_process_group(self.id, Signal::KILL);
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Tail {
    fn follow(mut stderr: ChildStderr) -> Self {
        let bytes = Arc::new(Mutex::new(VecDeque::new()));
        let shared = Arc::clone(&bytes);
        let reader = tokio::spawn(async move {
            let mut chunk = vec![0; READ_BYTES];
            while let Ok(count @ 1..) = stderr.read(&mut chunk).await {
                let mut bytes = lock(&shared);
                bytes.extend(&chunk[..count]);
                let excess = bytes.len().saturating_sub(SEARCHED_BYTES_MAX);
                bytes.drain(..excess);
            }
        });
        Self { bytes, reader }
    }

    /// Waits for the rest of a killed program's output.
    async fn finish(&mut self) -> Vec<u8> {
        if !self.reader.is_finished() {
            _ = timeout(EXIT_DELAY_MAX, &mut self.reader).await;
        }
        lock(&self.bytes).drain(..).collect()
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// A secret as it is, as JSON, and as JSON in printable ASCII, which Python's `json.dumps` writes by default.
fn spellings(secret: &str) -> [String; 3] {
    let quoted = serde_json::Value::from(secret).to_string();
    let json = &quoted[1..quoted.len() - 1];

    let mut ascii_json = String::new();
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => ascii_json.push(byte.into()),
            _ => ascii_json += &format!("\\u{unit:04x}"),
        }
    }
    [secret.to_owned(), json.to_owned(), ascii_json]
}

fn lock(bytes: &Mutex<VecDeque<u8>>) -> MutexGuard<'_, VecDeque<u8>> {
    bytes.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A password with an umlaut was shown if a Python program logged its configuration.
    #[test]
    fn a_secret_is_also_recognized_with_unicode_escapes() {
        assert_eq!(spellings("p\"ä𝄞"), ["p\"ä𝄞", r#"p\"ä𝄞"#, r#"p\"\u00e4\ud834\udd1e"#]);
    }
}
