//! Signs in with a browser: the code flow for native programs (RFC 8252 §7.3), with the registry as the server.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto::admin::providers::{SIGN_IN_OPTIONS_PATH, SignInOptions};
use proto::oidc::person::code_challenge;
use serde::Deserialize;
use serde_json::Value;

use crate::client::{Client, ClientError};
use crate::connection::Connection;
use crate::output::warn;
use crate::platform::open_browser;
use crate::query::percent_encoded;

/// Longest time that a person has in the browser.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Longest time for a browser to send its request over a connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest head of a request, and longest pasted code, in bytes.
const MAX_INPUT_SIZE: u64 = 64 << 10;

/// Response of `/token`.
#[derive(Deserialize)]
pub(super) struct SignedIn {
    pub(super) username: String,
    pub(super) access_token: String,
    expires_in: u64,
}

impl SignedIn {
    pub(super) fn expires_ms(&self) -> u64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        now.as_secs().saturating_add(self.expires_in).saturating_mul(1000)
    }
}

/// Whether people sign in to this registry through a provider. False also if it cannot be asked.
pub(super) fn is_offered(connection: &Connection) -> bool {
    let response =
        Client::connect(connection).and_then(|client| client.without_login(SIGN_IN_OPTIONS_PATH, None));
    let options = response.ok().and_then(|document| serde_json::from_value::<SignInOptions>(document).ok());
    options.is_some_and(|options| !options.providers.is_empty())
}

fn random_text() -> Result<String, ClientError> {
    let random = aws_lc_rs::rand::generate::<[u8; 32]>(&aws_lc_rs::rand::SystemRandom::new());
    let random = random.map_err(|_| ClientError::refused("cannot read random numbers from the system"))?;
    Ok(URL_SAFE_NO_PAD.encode(random.expose()))
}

pub(super) fn sign_in(client: &Client, opens_browser: bool) -> Result<SignedIn, ClientError> {
    // Opens no browser for a node that cannot be reached.
    client.without_login(SIGN_IN_OPTIONS_PATH, None)?;
    let verifier = random_text()?;
    let url = format!("{}/sign-in?code_challenge={}", client.url(), code_challenge(&verifier));
    let code = if opens_browser { code_from_browser(&url)? } else { pasted_code(&url)? };
    let form =
        format!("grant_type=authorization_code&code={}&code_verifier={verifier}", percent_encoded(&code));
    let document = client.without_login("/token", Some(&form))?;
    if let Some(reason) = document.pointer("/errors/0/message").and_then(Value::as_str) {
        return Err(ClientError::refused(reason));
    }
    serde_json::from_value(document).map_err(|_| client.unexpected_response("no sign-in token"))
}

fn pasted_code(url: &str) -> Result<String, ClientError> {
    warn(&format!(
        "open this address in a browser, and paste the code that it shows at the end:\n\n  {url}\n"
    ));
    let mut code = String::new();
    match io::stdin().lock().take(MAX_INPUT_SIZE).read_line(&mut code) {
        Ok(1..) => Ok(code.trim().to_owned()),
        _ => Err(ClientError::refused("no code was given on standard input")),
    }
}

fn code_from_browser(url: &str) -> Result<String, ClientError> {
    let failed =
        |error| ClientError::refused(format!("cannot listen on 127.0.0.1: {error}; use --no-browser"));
    let (listener, state) = (TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).map_err(failed)?, random_text()?);
    let url = format!("{url}&port={}&state={state}", listener.local_addr().map_err(failed)?.port());
    let (sender, receiver) = mpsc::channel();
    // These threads end with the process. Browsers open connections in advance, so each has its own.
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (sender, state) = (sender.clone(), state.clone());
            std::thread::spawn(move || answer(&stream, &state).map(|code| sender.send(code)));
        }
    });
    let opening = if open_browser(&url).is_ok() {
        "sign in in your browser. If it does not open, open"
    } else {
        "open"
    };
    warn(&format!("{opening} this address on this computer; over SSH, use --no-browser:\n\n  {url}\n"));
    match receiver.recv_timeout(SIGN_IN_TIMEOUT) {
        Ok(code) if code.is_empty() => Err(ClientError::refused("the sign-in was cancelled in the browser")),
        Ok(code) => Ok(code),
        Err(_) => Err(ClientError::refused("nobody signed in within 15 minutes: run `shoal login` again")),
    }
}

/// Answers one request. Returns its code, which is empty after a "No". `None`: it does not belong to this sign-in.
fn answer(mut stream: &TcpStream, state: &str) -> Option<String> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT)).ok()?;
    // The whole head is read, because closing a connection with unread bytes would discard the answer.
    let lines = BufReader::new(stream.take(MAX_INPUT_SIZE)).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let code = code_in(head.first()?, state);
    let (status, text) = match code.as_deref() {
        None => ("404 Not Found", "This request belongs to no sign-in."),
        Some("") => ("200 OK", "The sign-in was cancelled. You can close this tab."),
        Some(_) => ("200 OK", "The shoal command goes on in your terminal. You can close this tab."),
    };
    let headers = format!(
        "Content-Type: text/plain\r\nContent-Length: {}\r\nCache-Control: no-store\r\nConnection: close",
        text.len()
    );
    // The code is good even if the browser has gone.
    let _ = stream.write_all(format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n{text}").as_bytes());
    code
}

/// Neither the code nor the state has characters that a query would encode.
fn code_in(request_line: &str, state: &str) -> Option<String> {
    let query = request_line.strip_prefix("GET /?")?.split(' ').next()?;
    let value = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    (value("state")? == state).then(|| value("code").unwrap_or_default().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_request_of_this_sign_in_has_a_code() {
        assert_eq!(code_in("GET /?code=a.b&state=s HTTP/1.1", "s").as_deref(), Some("a.b"));
        assert_eq!(code_in("GET /?state=s HTTP/1.1", "s").as_deref(), Some(""));
        for line in
            ["GET /?code=a&state=other HTTP/1.1", "GET /?code=a HTTP/1.1", "GET /favicon.ico HTTP/1.1", ""]
        {
            assert_eq!(code_in(line, "s"), None, "{line}");
        }
    }
}
