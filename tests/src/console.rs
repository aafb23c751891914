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
    let request = request.header("content-type", "application/x-www-form-urlencoded");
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

/// Returns the value of the hidden field that the forms of a session need.
pub fn form_token_at(client: &Client, cookie: &str) -> String {
    // Every page has it, also one that denies access.
    let page = client.get("/access").header("cookie", cookie).send_until_available().text();
    let token = page.split_once(r#"name="token" value=""#).and_then(|(_, rest)| rest.split('"').next());
    token.unwrap_or_default().to_owned()
}

/// Returns the sign-in token that `shoal login` gets from the user of a session.
pub fn sign_in_token(client: &Client, cookie: &str) -> String {
    // The example of RFC 7636, appendix B.
    let (verifier, challenge) =
        ("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk", "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
    let fields = [("answer", "yes"), ("token", &form_token_at(client, cookie))];
    let page = submit(client, &format!("/authorize?code_challenge={challenge}"), cookie, &fields);
    let code = copied_command(&page.assert_status(200).text(), "ey");
    let fields = [("grant_type", "authorization_code"), ("code", &code), ("code_verifier", verifier)];
    let issued = submit(client, "/token", "", &fields).assert_status(200).json();
    issued["access_token"].as_str().expect("a token").to_owned()
}

/// Makes a personal token that lasts 30 days for the user of a session. Returns its user name and password.
pub fn personal_token(client: &Client, cookie: &str, name: &str) -> (String, String) {
    let fields = [("name", name), ("days", "30"), ("token", &form_token_at(client, cookie))];
    let page = submit(client, "/access/new-token", cookie, &fields).assert_status(200).text();
    let user = copied_command(&page, "docker login").split('\'').nth(1).expect("a quoted user").to_owned();
    let password = page.split(r#"<code tabindex="0">"#).nth(2).and_then(|rest| rest.split('<').next());
    (user, password.expect("a password").to_owned())
}

/// Returns the addresses of all links in a page.
pub fn links(page: &str) -> Vec<String> {
    let addresses = page.split(r#"href="/"#).skip(1).filter_map(|rest| rest.split('"').next());
    let addresses = addresses.filter(|address| !address.starts_with("assets/"));
    addresses.map(|address| format!("/{}", address.replace("&#38;", "&"))).collect()
}

/// Returns the text of some HTML, with a space in place of each block's tags.
pub fn plain_text(html: &str) -> String {
    let pieces = html.split('<').map(|piece| match piece.split_once('>') {
        Some((tag, text)) if tag.trim_start_matches('/').starts_with("span") => text.to_owned(),
        Some((_, text)) => format!(" {text}"),
        None => piece.to_owned(),
    });
    let text = pieces.collect::<String>().split_whitespace().collect::<Vec<_>>().join(" ");
    text.replace("&#39;", "'").replace("&#34;", "\"")
}
