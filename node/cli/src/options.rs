//! Arguments that most commands share.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::{Client, ClientError, ConnectionArgs};
use crate::output::{Format, print, render, warn};

/// Arguments for the output format and the connection.
#[derive(Debug, clap::Args)]
pub struct CommonArgs {
    /// Output format: table, json or yaml
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", hide_possible_values = true)]
    pub(crate) output: Format,
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
}

/// Arguments of commands that send no request to a node, or have other arguments for the connection.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct OutputArgs {
    /// Output format: table, json or yaml
    #[arg(short, long, value_enum, default_value_t, value_name = "FORMAT", hide_possible_values = true)]
    pub(crate) output: Format,
}

/// Arguments of commands that can repeat their request.
#[derive(Debug, clap::Args)]
pub struct WatchArgs {
    /// Repeat the request at this interval until interrupted; 2s if no time is given
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "2s", value_name = "TIME",
        value_parser = humantime::parse_duration)]
    watch: Option<Duration>,
    /// Maximum time for a node to respond, such as 2s; then the next address is tried
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    options: CommonArgs,
}

impl CommonArgs {
    /// Connects to the first node that responds.
    pub(crate) fn client(&self) -> Result<Client, ClientError> {
        Client::new(&self.connection)
    }

    /// Reads a document from the admin API and formats it, with `table` for people.
    pub(crate) fn get<T: Serialize + DeserializeOwned>(
        &self,
        path: &str,
        table: impl FnOnce(&T) -> String,
    ) -> Result<String, ClientError> {
        Ok(render(self.output, &self.client()?.get::<T>(path)?, table))
    }

    /// Sends `request` to the admin API and formats the response, with `table` for people.
    pub(crate) fn post<T: Serialize + DeserializeOwned>(
        &self,
        path: &str,
        request: &impl Serialize,
        table: impl FnOnce(&T) -> String,
    ) -> Result<String, ClientError> {
        Ok(render(self.output, &self.client()?.post::<T>(path, request)?, table))
    }

    /// Sends a DELETE request to the admin API and formats the response, with `table` for people.
    pub(crate) fn delete<T: Serialize + DeserializeOwned>(
        &self,
        path: &str,
        table: impl FnOnce(&T) -> String,
    ) -> Result<String, ClientError> {
        Ok(render(self.output, &self.client()?.delete::<T>(path)?, table))
    }
}

impl WatchArgs {
    /// Runs `request` and returns its text. With `--watch`, prints the text again and again until `request` fails or
    /// standard output is closed. Continues while no node responds, because the user may be watching the nodes restart.
    pub(crate) fn run(
        &self,
        request: impl Fn(&CommonArgs) -> Result<String, ClientError>,
    ) -> Result<String, ClientError> {
        let connection = ConnectionArgs { timeout: self.timeout, ..self.options.connection.clone() };
        let options = CommonArgs { output: self.options.output, connection };
        let Some(interval) = self.watch else { return request(&options) };
        let mut has_responded = false;
        loop {
            let text = match request(&options) {
                Err(error) if has_responded && error.is_unreachable() => {
                    warn(&error.to_string());
                    std::thread::sleep(interval);
                    continue;
                }
                response => response?,
            };
            has_responded = true;
            // Moves the cursor to the upper left and clears the screen.
            let screen = if io::stdout().is_terminal() { "\x1b[H\x1b[J" } else { "" };
            if !print(&format!("{screen}{text}")) {
                return Ok(String::new());
            }
            std::thread::sleep(interval);
        }
    }
}
