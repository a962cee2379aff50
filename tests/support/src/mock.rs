//! The HTTP server that tests put in the place of a node, a BMC or a real server. It answers one
//! request on each connection.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

/// A request as it was received.
#[derive(Clone, Debug)]
pub struct Request {
    /// Its method.
    pub method: String,
    /// Its path and query.
    pub path: String,
    /// All that precedes its body.
    pub head: String,
    /// Its body.
    pub body: Vec<u8>,
}

impl Request {
    /// Reads a request. `None` if the client leaves before its end, or does not speak HTTP.
    pub fn read(stream: impl Read) -> Option<Request> {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).ok()? > 0 {}
        let mut headers = [httparse::EMPTY_HEADER; 128];
        let mut parsed = httparse::Request::new(&mut headers);
        parsed.parse(head.as_bytes()).ok().filter(httparse::Status::is_complete)?;
        let method = parsed.method?.to_owned();
        let path = parsed.path?.to_owned();
        let mut request = Request { method, path, head, body: Vec::new() };
        request.body = vec![0; request.header("content-length").unwrap_or("0").parse().ok()?];
        stream.read_exact(&mut request.body).ok().map(|()| request)
    }

    /// The value of a header.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut all = self.head.lines().filter_map(|line| line.split_once(": "));
        all.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
    }

    /// Its bearer token; empty if it has none.
    #[must_use]
    pub fn token(&self) -> &str {
        self.header("authorization")
            .and_then(|value| value.strip_prefix("Bearer "))
            .unwrap_or_default()
    }
}

/// An answer.
#[derive(Clone, Debug)]
pub struct Response {
    head: String,
    body: Vec<u8>,
}

impl Response {
    /// An answer with a status and a body.
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> Response {
        let head = format!("HTTP/1.1 {status} X\r\n");
        let body = body.into();
        let length = format!("Content-Length: {}", body.len());
        Response { head, body }.with(&length).with("Connection: close")
    }

    /// Adds a header line.
    #[must_use]
    pub fn with(self, header: &str) -> Response {
        Response { head: self.head + header + "\r\n", ..self }
    }

    /// Sends it. A client may have left.
    pub fn send(self, mut stream: impl Write) {
        let bytes = [self.head.as_bytes(), b"\r\n", &self.body].concat();
        let _ = stream.write_all(&bytes).and_then(|()| stream.flush());
    }
}

/// Serves a free port on loopback. Where `answer` returns nothing, the connection is closed.
pub fn serve(mut answer: impl FnMut(Request) -> Option<Response> + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let address = listener.local_addr().expect("its address");
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            if let Some(response) = Request::read(&stream).and_then(&mut answer) {
                response.send(&stream);
            }
        }
    });
    address
}

/// Like [`serve`], for the API of a node without TLS. It refuses the `OPTIONS` request by which a
/// client asks whether TLS is required. Returns the address.
pub fn node(mut answer: impl FnMut(Request) -> Option<Response> + Send + 'static) -> String {
    let refusal = || Some(Response::new(405, ""));
    serve(move |request| if request.method == "OPTIONS" { refusal() } else { answer(request) })
        .to_string()
}
