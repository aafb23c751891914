//! Generates `settings.md` from the help of `shoal serve`. `config/settings_test.rs` compares the defaults in that help
//! with the real ones.

use clap::Arg;

use super::help_text::{Help, arguments, markdown, program, sentences};
use super::{assert_is_current, table};

const INTRODUCTION: &str = "\
# Settings of a node

This page lists every setting of `shoal serve`. [Limits](limits.md) has the lowest and highest values.

Each setting has three names: a flag, an environment variable, and a key in the TOML file that `--config` names.
A flag wins over the variable, and the variable wins over the file. An empty variable counts as not given.

```sh
shoal serve --data-dir /var/lib/shoal
SHOAL_DATA_DIR=/var/lib/shoal shoal serve
shoal serve --config shoal.toml    # with the line: data_dir = \"/var/lib/shoal\"
```

- A change needs a restart. Only `outgoing_networks` is read from the file again when the node gets SIGHUP.
- The node reports all mistakes at once, and exits with code 2. An unknown key in the file is a mistake.
- Write a time as `30s`, `12h` or `90d`, and a size as `500MB`, `10GiB` or `1.5TiB`.
- In the file, a list is a TOML array or a string with commas.
";

/// Variables that many programs read. Libraries define them, so they have no help.
const STANDARD_VARIABLES: [[&str; 2]; 5] = [
    [
        "`HTTPS_PROXY`, `HTTP_PROXY`",
        "Proxy for requests to [other servers](other-servers.md). It must speak HTTP, not SOCKS.",
    ],
    ["`ALL_PROXY`", "Proxy for the requests for which those two name none."],
    ["`NO_PROXY`", "Hosts and networks that the node reaches without a proxy."],
    [
        "`SSL_CERT_FILE`, `SSL_CERT_DIR`",
        "Certificates of other servers to trust, instead of those of the system.",
    ],
    ["`RUST_LOG`", "Filter for the log. `shoal=debug` adds reads."],
];

#[test]
fn the_page_of_settings_is_current() {
    let program = program();
    let settings: Vec<&Arg> = arguments(program.find_subcommand("serve").unwrap()).collect();
    let mut page = INTRODUCTION.to_owned();
    for group in settings.chunk_by(|one, next| one.get_help_heading() == next.get_help_heading()) {
        let heading =
            group[0].get_help_heading().unwrap_or_else(|| panic!("{} has no help_heading", group[0]));
        let rows = table(["Flag, variable, key", "Default", "Meaning"], group.iter().copied().map(row));
        page += &format!("\n## {heading}\n\n{rows}");
    }
    let rows = table(["Variable", "Meaning"], STANDARD_VARIABLES.map(|row| row.map(str::to_owned)));
    page += &format!("\n## Standard variables\n\nThese have neither a flag nor a key.\n\n{rows}");
    assert_is_current("settings.md", &page);
}

fn row(setting: &Arg) -> [String; 3] {
    let help = Help::of(setting);
    let key = setting.get_long().unwrap().replace('-', "_");
    let variable = format!("SHOAL_{}", key.to_uppercase());
    assert_eq!(help.variables.as_ref(), Some(&variable), "in the help of {setting}");
    let mut names = format!("`{setting}`<br>`{variable}`");
    if key != "config" {
        names += &format!("<br>`{key}`");
    }
    let default = match help.default.as_deref().unwrap_or("none") {
        words if words == "none" || words.contains(' ') => markdown(words),
        value => format!("`{value}`"),
    };
    [names, default, sentences(&help.text)]
}
