//! Uses the web console as a browser does.

use crate::http::Client;
use crate::raw::HttpResponse;

/// Encodes the fields of a form.
pub fn form(fields: &[(&str, &str)]) -> String {
    let encode = |text: &str| text.bytes().map(|byte| format!("%{byte:02X}")).collect::<String>();
    let pairs: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={}", encode(value))).collect();
    pairs.join("&")
}

/// Sends a form as a page of the console does, with the cookie of a session.
pub fn submit(client: &Client, path: &str, cookie: &str, fields: &[(&str, &str)]) -> HttpResponse {
    let request = client.post(path).header("origin", format!("http://{}", client.host()));
    request.header("cookie", cookie).body(form(fields)).send()
}

/// Signs in and returns the cookie, as `name=value`.
pub fn sign_in_at(client: &Client, user: &str, password: &str) -> String {
    let response = submit(client, "/sign-in", "", &[("user", user), ("password", password)]);
    response.assert_status(303);
    let cookie = response.header("set-cookie").expect("a cookie");
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Lax"), "{cookie}");
    cookie.split(';').next().unwrap_or_default().to_owned()
}

/// Returns the first command on a page that begins with `start`, as its button copies it.
pub fn copied_command(page: &str, start: &str) -> String {
    let Some((_, rest)) = page.split_once(&format!(">{start}")) else { panic!("no `{start}` in {page}") };
    let rest = rest.split("</code>").next().unwrap_or_default();
    format!("{start}{rest}").replace("&#39;", "'")
}
