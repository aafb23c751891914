//! A user with a new home directory, whose terminals find only Debian's programs and those that the pages install.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tests::sandbox::built_clients;
use tests::server::{shoal_binary, workspace};
use tests::wait::wait_until;

use crate::readme::markdown::{Block, shell_blocks};
use crate::readme::terminal::Terminal;

/// Longest time for one command. Debug builds and busy machines are slow.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(90);
/// A node prints this before root's password at its first start.
const PASSWORD: &str = "root password: ";
/// A node prints this before its URL.
const ADDRESS: &str = "listening on ";
/// Commands that a page tells the user to repeat until [`is_current`].
const STATUS: &str = "shoal status\n";
const PATH: &str = "/usr/bin:/usr/sbin:/bin:/sbin";

/// Replacements for programs that take long or need the internet.
const STAND_INS: [(&str, &str); 3] = [
    ("sudo", "exec \"$@\""),
    // Debian must know each package that a page installs. `tests/install` has installed them.
    (
        "apt-get",
        "case $1 in install) shift; for name; do [ \"$name\" = -y ] || dpkg --status \"$name\"; done ;; esac",
    ),
    (
        "curl",
        "case \"$*\" in *https://sh.rustup.rs*) cat \"$0.rustup\" ;; *) exec /usr/bin/curl \"$@\" ;; esac",
    ),
];
/// Replaces the installer of rustup that `curl` downloads.
const RUSTUP: &str = r#"
mkdir -p "$HOME/.cargo/bin"
cp "$(dirname "$(command -v curl)")/cargo" "$HOME/.cargo/bin/"
echo 'export PATH="$HOME/.cargo/bin:$PATH"' >"$HOME/.cargo/env"
echo '. "$HOME/.cargo/env"' >>"$HOME/.bashrc"
"#;
/// Replaces cargo, because a release build takes minutes. Runs or installs the tested program.
const CARGO: &str = r#"
case "$*" in
"run --release -- "*) shift 3 && exec "$SHOAL_BIN" "$@" ;;
"install --locked --path node") cp --remove-destination "$SHOAL_BIN" "$HOME/.cargo/bin/shoal" ;;
*) echo "no stand-in for: cargo $*" >&2 && exit 1 ;;
esac
"#;

/// A user and their open terminals.
pub(crate) struct User {
    home: TempDir,
    terminals: Vec<Terminal>,
    /// Data directories of nodes, each with the index of the terminal in which the node was started last.
    nodes: BTreeMap<String, usize>,
    /// Passwords of root, each with the port of its node, such as `:5000`, in the order of the first starts.
    passwords: Vec<(String, String)>,
}

/// Returns the data directory of the node that the commands start, if they start one.
fn data_directory(commands: &str) -> Option<String> {
    let mut words = commands.split_whitespace();
    words.find(|word| *word == "serve")?;
    words.find(|word| *word == "--data-dir");
    Some(words.next().unwrap_or("shoal-data").to_owned())
}

/// Returns the port of the node in a terminal and the password of its root, if this was its first start.
fn port_and_password(screen: &str) -> Option<(String, String)> {
    let value = |name: &str| screen.split_once(name)?.1.lines().next();
    let (_, port) = value(ADDRESS)?.rsplit_once(':')?;
    Some((format!(":{port}"), value(PASSWORD)?.to_owned()))
}

/// Returns whether `shoal status` shows no missing copies, and LAG 0 for all nodes.
fn is_current(shown: &str) -> bool {
    let Some((cluster, nodes)) = shown.split_once("LAG\n") else { return false };
    let mut nodes = nodes.lines().take_while(|line| !line.is_empty() && !line.starts_with('['));
    cluster.contains("copies missing  none") && nodes.all(|node| node.ends_with(" 0"))
}

impl User {
    /// Creates the home directory with the replaced programs.
    pub(crate) fn new() -> Self {
        let home = TempDir::with_prefix("home-").expect("a folder");
        let user = Self { home, terminals: Vec::new(), nodes: BTreeMap::new(), passwords: Vec::new() };
        fs::create_dir(user.stand_ins()).expect("a folder");
        for (name, script) in STAND_INS.iter().chain(&[("cargo", CARGO)]) {
            let path = user.stand_ins().join(name);
            fs::write(&path, format!("#!/bin/sh\nset -e\n{script}\n")).expect("a file");
            fs::set_permissions(&path, Permissions::from_mode(0o755)).expect("permissions");
        }
        fs::write(user.stand_ins().join("curl.rustup"), RUSTUP).expect("a file");
        let aws = built_clients().with_file_name("python").join("bin/aws");
        symlink(aws, user.stand_ins().join("aws")).expect("a link");
        user
    }

    fn stand_ins(&self) -> PathBuf {
        self.home.path().join("stand-ins")
    }

    fn open_terminal(&self) -> Terminal {
        let mut command = Command::new("/usr/bin/script");
        let path = format!("{}:{PATH}", self.stand_ins().display());
        command.env_clear().env("PATH", path).env("HOME", self.home.path()).env("LANG", "C.UTF-8");
        command.env("SHOAL_BIN", shoal_binary()).current_dir(workspace());
        // Docker Hub is on this machine. Nodes connect to such addresses only if they are allowed to.
        command.env("SHOAL_OUTGOING_NETWORKS", "127.0.0.0/8");
        Terminal::open(command)
    }

    /// Returns the index of the terminal for the next commands. If they start a node again, this is the terminal of that
    /// node, which the user stops before. Otherwise, opens a terminal if the last one is busy.
    fn choose_terminal(&mut self, commands: &str) -> usize {
        let known = data_directory(commands).and_then(|directory| self.nodes.get(&directory).copied());
        if let Some(index) = known {
            self.terminals[index].press_ctrl_c(COMMAND_TIMEOUT);
            return index;
        }
        if self.terminals.last().is_none_or(|terminal| terminal.is_busy) {
            let terminal = self.open_terminal();
            self.terminals.push(terminal);
        }
        self.terminals.len() - 1
    }

    /// Returns the password for the address in the commands. Nodes that joined have the password of the first one.
    fn password(&self, commands: &str) -> Option<String> {
        let of_node = self.passwords.iter().find(|(port, _)| commands.contains(port));
        of_node.or(self.passwords.first()).map(|(_, password)| password.clone())
    }

    /// Pastes all commands of a page up to the section `end`. After a command that starts a node, continues in another
    /// terminal.
    ///
    /// # Panics
    /// If a command fails.
    pub(crate) fn follow(&mut self, page: &str, end: Option<&str>) {
        let text = fs::read_to_string(workspace().join(page)).expect("a page");
        let blocks = shell_blocks(&text);
        let is_end = |block: &Block| Some(block.section.as_str()) == end;
        assert!(end.is_none() || blocks.iter().any(is_end), "{page} has no commands in {end:?}");
        for block in blocks.iter().take_while(|block| !is_end(block)) {
            let begin = Instant::now();
            let (index, password) = (self.choose_terminal(&block.commands), self.password(&block.commands));
            let terminal = &mut self.terminals[index];
            wait_until("the nodes to be current", COMMAND_TIMEOUT, || {
                let begin = terminal.screen().len();
                terminal.paste(&block.commands, password.as_deref(), COMMAND_TIMEOUT);
                block.commands != STATUS || is_current(&terminal.screen()[begin..])
            });
            println!("{page}:{}: {:.1?}", block.line, begin.elapsed());
            if terminal.is_busy {
                self.nodes.extend(data_directory(&block.commands).map(|directory| (directory, index)));
                let known = port_and_password(&terminal.screen());
                self.passwords.extend(known.filter(|known| !self.passwords.contains(known)));
            }
        }
    }
}

#[test]
fn nodes_are_known_by_their_data_directories() {
    assert_eq!(data_directory("cargo run --release -- serve\n").as_deref(), Some("shoal-data"));
    assert_eq!(data_directory("shoal serve --zone b --data-dir node2 --join x\n").as_deref(), Some("node2"));
    assert_eq!(data_directory("server {\n"), None);
    let screen = "root password: secret\n(shown only now)\nlistening on https://0.0.0.0:5443\nlog in with: …";
    assert_eq!(port_and_password(screen), Some((":5443".to_owned(), "secret".to_owned())));
}

#[test]
fn the_status_tells_when_the_next_node_can_be_restarted() {
    let status = |missing: &str, lag: &str| {
        format!(
            "copies missing  {missing}\n\nNODE  ROLE    LAG\na     leader  0\nb     voter   {lag}\n[exit code 0]"
        )
    };
    assert!(is_current(&status("none", "0")));
    for (missing, lag) in [("none", "10"), ("none", "no answer"), ("2 blobs have fewer than 3", "0")] {
        assert!(!is_current(&status(missing, lag)), "{missing}, {lag}");
    }
    assert!(!is_current("the node cannot be reached\n[exit code 3]"));
}
