//! `set`, `update` and `show` of all kinds of settings. The node compares; this module prints and asks.

use clap::builder::Resettable;
use proto::admin::setting::{Changed, Difference, SettingUpdate, ShownField, ShownSetting};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::registry_args::RegistryArgs;
use crate::CommonArgs;
use crate::client::{Client, ClientError};
use crate::confirm::Confirmation;
use crate::output::{columns, render, warn};

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct ChangeArgs {
    /// Only show what this would add, change and drop
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) confirmation: Confirmation,
}

#[derive(Debug, clap::Args)]
pub struct UnsetArgs {
    /// Remove this field, as `show` names it. Can be given several times
    #[arg(long, value_name = "FIELD", value_delimiter = ',')]
    unset: Vec<String>,
}

/// Makes an argument of `set` one of `update`: without a default, and optional unless it names the setting.
pub(super) fn for_update(argument: clap::Arg) -> clap::Arg {
    let id = argument.get_id().as_str();
    if matches!(id, "name" | "pattern" | "registry" | "output") || argument.get_help_heading().is_some() {
        return argument;
    }
    let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
    let help = help.split(" [default: ").next().unwrap_or_default().to_owned();
    argument.required(false).default_value(Resettable::Reset).help(help)
}

/// Returns the members that stand for a given option: without null, false and empty lists.
pub(super) fn given(options: Value) -> Map<String, Value> {
    let Value::Object(members) = options else { return Map::new() };
    let keep = |(name, value)| match value {
        Value::Null | Value::Bool(false) => None,
        Value::Array(entries) if entries.is_empty() => None,
        Value::Object(_) => {
            Some(given(value)).filter(|inner| !inner.is_empty()).map(|inner| (name, inner.into()))
        }
        value => Some((name, value)),
    };
    members.into_iter().filter_map(keep).collect()
}

impl UnsetArgs {
    /// `options` has the members of the setting, as for [`given`].
    pub(super) fn request(
        self,
        registry: Option<String>,
        name: &str,
        options: Value,
    ) -> Result<SettingUpdate, ClientError> {
        let changes = given(options);
        if changes.is_empty() && self.unset.is_empty() {
            return Err(ClientError::refused(
                "name what to change, or --unset FIELD: --help lists the options",
            ));
        }
        Ok(SettingUpdate { registry, name: name.to_owned(), changes, unset: self.unset })
    }
}

impl ChangeArgs {
    /// Sends a change and formats the response, with `table` for people.
    pub(super) fn run<T: Serialize + DeserializeOwned>(
        self,
        options: &CommonArgs,
        path: &str,
        request: &impl Serialize,
        table: impl FnOnce(&T) -> String,
    ) -> Result<String, ClientError> {
        let changed: Changed<T> = self.send(&options.client()?, path, request)?;
        Ok(self.render(options, &changed, table))
    }

    /// Sends a change and prints its difference. In a terminal, asks first if something would be lost.
    pub(super) fn send<T: DeserializeOwned>(
        self,
        client: &Client,
        path: &str,
        request: &impl Serialize,
    ) -> Result<Changed<T>, ClientError> {
        let dry_run = || client.post::<Changed<T>>(&format!("{path}/dry-run"), request);
        if self.dry_run {
            return dry_run();
        }
        let mut confirmed = None;
        match self.confirmation.would_ask().then(dry_run) {
            Some(Ok(Changed { difference, .. })) if difference.needs_confirmation => {
                report(&difference);
                let is_replaced = !path.ends_with("/update") && !difference.is_new;
                let hint = if is_replaced { "`update` would keep what you have not named. " } else { "" };
                self.confirmation.ask(&format!("{hint}Make this change?"))?;
                confirmed = Some(difference);
            }
            Some(Err(error)) => return Err(error),
            Some(Ok(_)) | None => {}
        }
        let changed: Changed<T> = client.post(path, request)?;
        if confirmed.as_ref() != Some(&changed.difference) {
            report(&changed.difference);
        }
        Ok(changed)
    }

    pub(super) fn render<T: Serialize>(
        self,
        options: &CommonArgs,
        changed: &Changed<T>,
        table: impl FnOnce(&T) -> String,
    ) -> String {
        render(options.output, changed, |Changed { result, difference }| match self.dry_run {
            true if difference.lines().is_empty() => "This would change nothing.\n".to_owned(),
            true => format!("{}\nNothing was changed.\n", difference.lines().join("\n")),
            false => table(result),
        })
    }
}

/// Prints to standard error, because scripts may read the table on standard output.
pub(super) fn report(difference: &Difference) {
    difference.remarks().iter().for_each(|line| warn(line));
}

/// Like [`ChangeArgs::run`], for a setting without a dry run.
pub(super) fn post<T: Serialize + DeserializeOwned>(
    options: &CommonArgs,
    path: &str,
    request: &impl Serialize,
    table: impl FnOnce(&T) -> String,
) -> Result<String, ClientError> {
    let changed: Changed<T> = options.client()?.post(path, request)?;
    report(&changed.difference);
    Ok(render(options.output, &changed, |changed| table(&changed.result)))
}

pub(super) fn show(args: &RegistryArgs, path: &str, name: &str) -> Result<String, ClientError> {
    args.options.get(&args.path(&format!("{path}/show"), &[("name", name)]), table)
}

/// Has one row for each entry of a list.
pub(super) fn table(setting: &ShownSetting) -> String {
    let rows = setting.fields.iter().flat_map(|ShownField { field, values }| {
        let values = values.iter().map(String::as_str).chain(values.is_empty().then_some("-"));
        values.map(|value| vec![field.clone(), value.to_owned()])
    });
    columns(&["FIELD", "VALUE"], rows)
}
