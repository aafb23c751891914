//! An HTTP/1.1 connection that sends exactly the bytes that a test gives it, and parses the responses.
//!
//! It never retries, and never reuses a connection. Every read has a timeout, so that a silent server fails the test
//! instead of blocking it.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};

/// Longest time for one read or write, unless the test sets another one.
pub const IO_TIMEOUT: Duration = Duration::from_secs(40);

/// Largest head of a response, in bytes.
const MAX_HEAD: usize = 256 << 10;

/// A complete HTTP response.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// Headers in order, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// Body without its framing.
    pub body: Vec<u8>,
    /// Whether the whole body was received, according to its length or its last chunk.
    pub complete: bool,
}

impl HttpResponse {
    /// Returns the first value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.header_values(name).next()
    }

    /// Returns all values of a header, in order.
    pub fn header_values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.headers
            .iter()
            .filter(move |(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
    }

    /// Returns the body as text. Bytes that are not UTF-8 are replaced.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Parses the body as JSON. Returns `null` if that fails.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// A connection with a buffer for bytes that were read too early.
#[derive(Debug)]
pub struct Connection<S> {
    stream: S,
    buffered: Vec<u8>,
}

impl Connection<TcpStream> {
    /// Connects to `host` (`address:port`) from 127.0.0.1. Each read and write may take [`IO_TIMEOUT`].
    pub fn open(host: &str) -> io::Result<Self> {
        Self::open_from(IpAddr::V4(Ipv4Addr::LOCALHOST), host)
    }

    /// Connects like [`Connection::open`], but from the address `source`. All addresses 127.x.y.z belong to this
    /// machine.
    pub fn open_from(source: IpAddr, host: &str) -> io::Result<Self> {
        let host: SocketAddr = host.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        let socket = Socket::new(Domain::for_address(host), Type::STREAM, None)?;
        socket.bind(&SocketAddr::new(source, 0).into())?;
        socket.connect_timeout(&host.into(), IO_TIMEOUT)?;
        let stream = TcpStream::from(socket);
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        Ok(Self::from_stream(stream))
    }

    /// Sends `bytes`, reads the response to this `method`, and closes the connection.
    ///
    /// Errors while sending are ignored, because a server may respond and close the connection before it has read
    /// everything.
    pub fn exchange(self, method: &str, bytes: &[u8]) -> io::Result<HttpResponse> {
        let mut connection = self;
        let mut writer = connection.stream.try_clone()?;
        std::thread::scope(|scope| {
            scope.spawn(move || writer.write_all(bytes));
            let answer = connection.read_response(method);
            // Stops the writer if the server responded without reading everything.
            let _ = connection.stream.shutdown(std::net::Shutdown::Both);
            answer
        })
    }

    /// Returns whether the server closes the connection within `limit`. Discards what it sends before.
    pub fn is_closed_within(&mut self, limit: Duration) -> bool {
        self.read_until_closed(limit).is_some()
    }

    /// Reads until the server closes the connection. Returns `None` if it is still open after `limit`.
    pub fn read_until_closed(&mut self, limit: Duration) -> Option<Vec<u8>> {
        let deadline = Instant::now() + limit;
        let mut buffer = [0; 16 << 10];
        let mut found = std::mem::take(&mut self.buffered);
        loop {
            let left = deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())?;
            self.stream.set_read_timeout(Some(left)).ok()?;
            match read_some(&mut self.stream, &mut buffer) {
                Ok(0) => return Some(found),
                Ok(count) => found.extend_from_slice(&buffer[..count]),
                Err(error) if is_timeout(&error) => return None,
                Err(_) => return Some(found),
            }
        }
    }
}

impl<S: Read + Write> Connection<S> {
    pub fn from_stream(stream: S) -> Self {
        Self { stream, buffered: Vec::new() }
    }

    pub fn stream(&mut self) -> &mut S {
        &mut self.stream
    }

    /// Sends `bytes` unchanged.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)?;
        self.stream.flush()
    }

    /// Reads the response to a request with this `method`, which decides whether a body may follow. Skips interim
    /// responses (1xx).
    ///
    /// # Errors
    /// `UnexpectedEof` if the connection ends within the head, `InvalidData` if the response is not HTTP.
    pub fn read_response(&mut self, method: &str) -> io::Result<HttpResponse> {
        loop {
            let answer = self.read_any_response(method)?;
            if answer.status >= 200 {
                return Ok(answer);
            }
        }
    }

    /// Like [`Connection::read_response`], but also returns interim responses.
    pub fn read_any_response(&mut self, method: &str) -> io::Result<HttpResponse> {
        let head = self.head()?;
        let mut answer = parse_head(&head)?;
        let chunked =
            answer.header("transfer-encoding").is_some_and(|value| value.eq_ignore_ascii_case("chunked"));
        let length = answer.header("content-length").map(str::to_owned);
        if method == "HEAD" || answer.status < 200 || matches!(answer.status, 204 | 304) {
            return Ok(answer);
        }
        if chunked {
            self.chunks(&mut answer)?;
        } else if let Some(length) = length {
            let length = length.parse().map_err(|_| invalid("Content-Length"))?;
            while self.buffered.len() < length && self.fill()? > 0 {}
            let taken = length.min(self.buffered.len());
            answer.complete = taken == length;
            answer.body = self.take(taken);
        } else {
            while self.fill()? > 0 {}
            answer.complete = false;
            answer.body = std::mem::take(&mut self.buffered);
        }
        Ok(answer)
    }

    fn chunks(&mut self, answer: &mut HttpResponse) -> io::Result<()> {
        loop {
            let line = self.line()?;
            let size = line.split(';').next().unwrap_or_default().trim();
            let size = usize::from_str_radix(size, 16).map_err(|_| invalid("chunk size"))?;
            while self.buffered.len() < size && self.fill()? > 0 {}
            if self.buffered.len() < size {
                answer.complete = false;
                return Ok(());
            }
            answer.body.append(&mut self.take(size));
            // After the data comes a line end, and after the last chunk trailers up to an empty line.
            while !self.line()?.is_empty() {}
            if size == 0 {
                return Ok(());
            }
        }
    }

    /// Removes the first `count` buffered bytes. `drain` would move them one by one in a debug build.
    fn take(&mut self, count: usize) -> Vec<u8> {
        let rest = self.buffered.split_off(count);
        std::mem::replace(&mut self.buffered, rest)
    }

    fn head(&mut self) -> io::Result<String> {
        let mut head = String::new();
        loop {
            let line = self.line()?;
            if line.is_empty() {
                return Ok(head);
            }
            head.push_str(&line);
            head.push('\n');
            if head.len() > MAX_HEAD {
                return Err(invalid("head without end"));
            }
        }
    }

    fn line(&mut self) -> io::Result<String> {
        let mut searched = 0;
        loop {
            if let Some(end) = self.buffered[searched..].iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffered.drain(..=searched + end).collect();
                return Ok(String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']).to_owned());
            }
            searched = self.buffered.len();
            if searched > MAX_HEAD {
                return Err(invalid("line without end"));
            }
            if self.fill()? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    fn fill(&mut self) -> io::Result<usize> {
        let mut buffer = [0; 64 << 10];
        let count = read_some(&mut self.stream, &mut buffer)?;
        self.buffered.extend_from_slice(&buffer[..count]);
        Ok(count)
    }
}

/// Reads what is available. Repeats interrupted reads: a read with a timeout fails with `Interrupted` when the process
/// was stopped and continued, even without a signal handler (signal(7)).
pub fn read_some(stream: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match stream.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}

/// Returns whether a read failed because of its timeout.
pub fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("not an HTTP response: {what}"))
}

fn parse_head(head: &str) -> io::Result<HttpResponse> {
    let mut lines = head.lines();
    let status = lines.next().unwrap_or_default();
    let status = status.strip_prefix("HTTP/1.").and_then(|rest| rest.split(' ').nth(1)).unwrap_or_default();
    let status = status.parse().map_err(|_| invalid("status line"))?;
    let header = |line: &str| {
        let (name, value) = line.split_once(':').ok_or_else(|| invalid("header line"))?;
        Ok((name.to_ascii_lowercase(), value.trim().to_owned()))
    };
    let headers = lines.map(header).collect::<io::Result<_>>()?;
    Ok(HttpResponse { status, headers, body: Vec::new(), complete: true })
}
