//! A terminal with bash, into which a user pastes commands.

use std::io::{Read, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use tests::wait::try_wait_for;

/// bash prints this before each command, followed by the exit code of the last one.
const PROMPT: &str = "[exit code ";
/// bash prints this if a command continues on the next line.
const CONTINUATION: &str = "[more] ";
/// A node prints this when it accepts requests. It runs until the terminal is closed.
const SERVING: &str = "log in with: ";

/// State of the terminal after a line was entered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Finished(i32),
    Continues,
    AsksForPassword,
    Serves,
}

/// A terminal with its own shell. Dropping it closes the terminal.
pub(crate) struct Terminal {
    child: Child,
    input: ChildStdin,
    screen: Arc<Mutex<String>>,
    /// Whether a node runs in the terminal, so that it accepts no more commands.
    pub(crate) is_busy: bool,
}

impl Terminal {
    /// Opens a terminal. `command` is the program `script` with the user's environment.
    pub(crate) fn open(mut command: Command) -> Self {
        command.args(["--quiet", "--flush", "--command", "bash --noediting -i", "/dev/null"]);
        command.env("TERM", "dumb").env("PS2", CONTINUATION);
        command.env("PROMPT_COMMAND", format!("PS1=\"{PROMPT}$?]\""));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("script opens a terminal");
        let input = child.stdin.take().expect("its input");
        let mut output = child.stdout.take().expect("its output");
        let screen = Arc::new(Mutex::new(String::new()));
        let shown = screen.clone();
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                let text = String::from_utf8_lossy(&bytes[..count]).replace('\r', "");
                shown.lock().push_str(&text);
            }
        });
        let terminal = Self { child, input, screen, is_busy: false };
        assert_eq!(terminal.wait(0, Duration::from_secs(20)), State::Finished(0));
        terminal
    }

    /// Returns all output so far.
    pub(crate) fn screen(&self) -> String {
        self.screen.lock().clone()
    }

    /// Enters all lines, and `password` if a command asks for one.
    ///
    /// # Panics
    /// If a command fails or takes longer than `limit`. Also if a command asks for a password before the last line,
    /// because a user who pastes the block would then enter the next command as the password.
    pub(crate) fn paste(&mut self, commands: &str, password: Option<&str>, limit: Duration) {
        let mut lines = commands.lines().peekable();
        while let Some(line) = lines.next() {
            let mut state = self.enter(line, limit);
            if state == State::AsksForPassword {
                assert_eq!(lines.peek(), None, "the next line would be entered as a password, after: {line}");
                state = self.enter(password.expect("a node that printed a password"), limit);
            }
            self.is_busy = state == State::Serves;
            let is_good = match state {
                State::Finished(code) => code == 0,
                State::Continues | State::Serves => true,
                State::AsksForPassword => false,
            };
            assert!(is_good, "{state:?} after: {line}\n{}", self.screen());
        }
    }

    fn enter(&mut self, line: &str, limit: Duration) -> State {
        assert!(!self.is_busy, "a node runs in this terminal: {line}");
        let begin = self.screen().len();
        writeln!(self.input, "{line}").expect("the terminal takes a line");
        self.wait(begin, limit)
    }

    /// Waits until the output after the first `begin` bytes shows that the command has ended or needs input.
    fn wait(&self, begin: usize, limit: Duration) -> State {
        let state = try_wait_for("the command to end", limit, || {
            let screen = self.screen();
            state_of(&screen[begin..]).ok_or(screen)
        });
        match state {
            Ok(state) => state,
            Err(error) => panic!("{error}"),
        }
    }
}

fn state_of(shown: &str) -> Option<State> {
    let (_, last_line) = shown.rsplit_once('\n').unwrap_or(("", shown));
    let code = shown.rsplit_once(PROMPT).and_then(|(_, rest)| rest.strip_suffix(']')?.parse().ok());
    match code {
        Some(code) => Some(State::Finished(code)),
        None if last_line.ends_with(CONTINUATION) => Some(State::Continues),
        None if last_line.to_lowercase().contains("password") && last_line.ends_with(": ") => {
            Some(State::AsksForPassword)
        }
        None => shown.contains(SERVING).then_some(State::Serves),
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // This fails only if the shell has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_terminal_tells_what_it_waits_for() {
    assert_eq!(state_of("ls\nREADME.md\n[exit code 0]"), Some(State::Finished(0)));
    assert_eq!(state_of("false\n[exit code 1]"), Some(State::Finished(1)));
    assert_eq!(state_of("for a in b\n[more] "), Some(State::Continues));
    assert_eq!(state_of("docker login\nPassword: "), Some(State::AsksForPassword));
    assert_eq!(state_of("sleep 1\n"), None);
}
