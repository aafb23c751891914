//! An HTTP server whose responses the test writes: valid, late, wrong or none.

use std::io::{BufRead, BufReader, Read as _, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// A received request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceivedRequest {
    pub method: String,
    /// Path and query.
    pub target: String,
    /// Headers, with names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl ReceivedRequest {
    /// Returns the first value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

/// Function that writes the response to the connection, byte for byte. Afterwards the connection is closed.
pub type Responder = dyn Fn(&ReceivedRequest, &mut TcpStream) -> std::io::Result<()> + Send + Sync;

/// A running server. It runs until the test process ends.
#[derive(Clone, Debug)]
pub struct MockServer {
    host: String,
    asked: Arc<Mutex<Vec<ReceivedRequest>>>,
}

impl MockServer {
    /// Starts a server that handles each request with `answer`, in a separate thread.
    pub fn start(
        answer: impl Fn(&ReceivedRequest, &mut TcpStream) -> std::io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self::start_at([127, 0, 0, 1], answer)
    }

    /// Like [`MockServer::start`], on another address of this machine.
    pub fn start_at(
        address: [u8; 4],
        answer: impl Fn(&ReceivedRequest, &mut TcpStream) -> std::io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind((IpAddr::from(address), 0)).expect("a port");
        let host = listener.local_addr().expect("an address").to_string();
        let script = Self { host, asked: Arc::default() };
        let (answer, asked): (Arc<Responder>, _) = (Arc::new(answer), script.asked.clone());
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (answer, asked) = (answer.clone(), asked.clone());
                thread::spawn(move || {
                    let mut stream = stream;
                    if let Ok(request) = read(&stream) {
                        if let Ok(mut asked) = asked.lock() {
                            asked.push(request.clone());
                        }
                        // Fails if the client closes the connection early.
                        let _ = answer(&request, &mut stream);
                    }
                });
            }
        });
        script
    }

    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns all requests so far, in order of arrival.
    pub fn requests(&self) -> Vec<ReceivedRequest> {
        self.asked.lock().map(|asked| asked.clone()).unwrap_or_default()
    }
}

pub(crate) fn read(stream: impl std::io::Read) -> std::io::Result<ReceivedRequest> {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let mut words = line.split_whitespace();
    let mut word = || words.next().unwrap_or_default().to_owned();
    let mut asked = ReceivedRequest { method: word(), target: word(), ..ReceivedRequest::default() };
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let Some((name, value)) = line.trim_end().split_once(':') else { break };
        asked.headers.push((name.to_lowercase(), value.trim().to_owned()));
    }
    let length = asked.header("content-length").and_then(|text| text.parse().ok()).unwrap_or(0);
    asked.body = vec![0; length];
    reader.read_exact(&mut asked.body)?;
    Ok(asked)
}

/// Writes a complete response with these headers.
pub fn respond(
    stream: &mut impl Write,
    status: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> std::io::Result<()> {
    let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    write!(
        stream,
        "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n{headers}\r\n",
        body.len()
    )?;
    stream.write_all(body)
}
