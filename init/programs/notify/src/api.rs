//! The client of the node's own API.

use std::cell::Cell;
use std::io;
use std::net::Ipv4Addr;

use kodo_api::{Event, Events, Output, Status};
use kodo_settings::monitoring::NotifySetup;
use kodo_transport::http::{BodyEnd, Request, header};
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;

use crate::{http, limits};

thread_local! {
    /// The connection of the last request.
    static IDLE: Cell<Option<TcpStream>> = const { Cell::new(None) };
}

/// Every request returns `None` while the API does not answer, as during its restart.
#[derive(Clone)]
pub(crate) struct Api {
    port: u16,
    authorization: String,
}

impl Api {
    pub(crate) fn new(setup: &NotifySetup) -> Api {
        Api { port: setup.api_port, authorization: format!("Bearer {}", setup.token.expose()) }
    }

    /// Fetches `path`, and decodes its JSON.
    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        let body = http::block_on_with_timeout(limits::API_TIMEOUT, async {
            // The API may have closed it meanwhile.
            if let Some(idle) = IDLE.take()
                && let Ok(body) = self.fetch(idle, path).await
            {
                return Ok(body);
            }
            self.fetch(TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).await?, path).await
        });
        serde_json::from_slice(&body.ok()??).ok()
    }

    /// Sends a GET over `stream`, and keeps the connection for the next request if it is reusable.
    /// Returns the body; `None` unless it is complete and the status is 200.
    async fn fetch(&self, mut stream: TcpStream, path: &str) -> io::Result<Option<Vec<u8>>> {
        let request = Request::get(path)
            .header(header::HOST, format!("127.0.0.1:{}", self.port))
            .header(header::AUTHORIZATION, &self.authorization);
        let request = request.body("").map_err(io::Error::other)?;
        let answer = kodo_transport::http::send(&mut stream, request, limits::API_BODY).await;
        let answer = answer.map_err(io::Error::other)?;
        IDLE.set((answer.end == BodyEnd::Complete).then_some(stream));
        Ok(answer.content())
    }

    pub(crate) fn status(&self) -> Option<Status> {
        self.get(kodo_api::STATUS)
    }

    /// This node's events from number `first` on.
    pub(crate) fn events(&self, first: u64) -> Option<Vec<Event>> {
        let Events { mut events } = self.get(&format!("{}?after={first}", kodo_api::EVENTS))?;
        events.retain(|event| event.seq >= first);
        Some(events)
    }

    /// The newest events of all nodes.
    pub(crate) fn cluster_events(&self) -> Vec<Event> {
        let events = self.get(&format!("{}?limit={}", kodo_api::EVENTS, limits::SEARCHED));
        events.map_or_else(Vec::new, |page: Events| page.events)
    }

    /// The services' output from line `first` on.
    pub(crate) fn output(&self, first: u64) -> Option<Output> {
        self.get(&format!("{}?after={first}", kodo_api::OUTPUT))
    }
}
