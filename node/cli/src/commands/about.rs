//! `shoal whoami` and `shoal version`.

use proto::admin::caller::CallerInfo;
use serde::Serialize;

use crate::client::ClientError;
use crate::help::VERSION;
use crate::output::{format_time, or_dash, pairs, render};
use crate::{CommonArgs, OutputArgs};

#[derive(Serialize)]
struct Login {
    url: String,
    #[serde(flatten)]
    caller: CallerInfo,
}

pub(super) fn whoami(options: &CommonArgs) -> Result<String, ClientError> {
    let client = options.client()?;
    let login = Login { url: client.url().to_string(), caller: client.get("whoami")? };
    Ok(render(options.output, &login, |Login { url, caller }| {
        let rows = [
            ("name", caller.name.clone()),
            ("account", or_dash(caller.account.as_ref())),
            ("arn", caller.arn.clone()),
            ("server", url.clone()),
        ];
        pairs(rows.into_iter().chain(caller.expires_ms.map(|ms| ("expires", format_time(ms)))))
    }))
}

pub(super) fn version(args: OutputArgs) -> String {
    let build = VERSION.get().map_or("", String::as_str);
    let document = serde_json::json!({"version": env!("CARGO_PKG_VERSION"), "build": build});
    render(args.output, &document, |_| format!("shoal {build}\n"))
}
