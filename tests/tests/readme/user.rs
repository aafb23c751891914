//! A user with a new home directory, whose terminals find only Debian's programs and those that the pages install.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tests::sandbox::built_clients;
use tests::server::{shoal_binary, workspace};

use crate::readme::markdown::{Block, shell_blocks};
use crate::readme::terminal::Terminal;

/// Longest time for one command. Debug builds and busy machines are slow.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(90);
/// A node prints this before root's password at its first start.
const PASSWORD: &str = "root password: ";
/// A node prints this before its URL.
const ADDRESS: &str = "listening on ";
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
    /// Passwords of root, each with the port of its node, such as `:5000`, in the order of the first starts.
    passwords: Vec<(String, String)>,
}

/// Returns the port of the node in a terminal and the password of its root, if this was its first start.
fn port_and_password(screen: &str) -> Option<(String, String)> {
    let value = |name: &str| screen.split_once(name)?.1.lines().next();
    let (_, port) = value(ADDRESS)?.rsplit_once(':')?;
    Some((format!(":{port}"), value(PASSWORD)?.to_owned()))
}

impl User {
    /// Creates the home directory with the replaced programs.
    pub(crate) fn new() -> Self {
        let home = TempDir::with_prefix("home-").expect("a folder");
        let user = Self { home, terminals: Vec::new(), passwords: Vec::new() };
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
        // Not in the workspace: it has the data of a node if the developer has followed the README there.
        command.env("SHOAL_BIN", shoal_binary()).current_dir(self.home.path());
        Terminal::open(command)
    }

    /// Returns the terminal for the next commands. Opens one if a node runs in the last.
    fn free_terminal(&mut self) -> &mut Terminal {
        if self.terminals.last().is_none_or(|terminal| terminal.is_busy) {
            let terminal = self.open_terminal();
            self.terminals.push(terminal);
        }
        self.terminals.last_mut().expect("a terminal")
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
            let password = self.password(&block.commands);
            let terminal = self.free_terminal();
            terminal.paste(&block.commands, password.as_deref(), COMMAND_TIMEOUT);
            println!("{page}:{}: {:.1?}", block.line, begin.elapsed());
            if terminal.is_busy {
                let known = port_and_password(&terminal.screen());
                self.passwords.extend(known.filter(|known| !self.passwords.contains(known)));
            }
        }
    }
}

#[test]
fn a_password_is_known_by_the_port_of_its_node() {
    let screen = "root password: secret\n(shown only now)\nlistening on https://0.0.0.0:5443\nlog in with: …";
    assert_eq!(port_and_password(screen), Some((":5443".to_owned(), "secret".to_owned())));
}
