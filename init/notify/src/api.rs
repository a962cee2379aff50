//! The client of the node's own API.

use kodo_api::{Event, Events, Output, Status};
use kodo_config::monitoring::Setup;
use serde::de::DeserializeOwned;

use crate::limits;

/// Every request returns `None` while the API does not answer, as during its restart.
#[derive(Clone)]
pub(crate) struct Api {
    agent: ureq::Agent,
    base: String,
    authorization: String,
}

impl Api {
    pub(crate) fn new(setup: &Setup) -> Api {
        let config = ureq::Agent::config_builder().proxy(None).max_redirects(0);
        Api {
            agent: config.timeout_global(Some(limits::API_TIMEOUT)).build().into(),
            base: format!("http://127.0.0.1:{}", setup.api_port),
            authorization: format!("Bearer {}", setup.token),
        }
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        let request = self.agent.get(format!("{}{path}", self.base));
        let answer = request.header("authorization", &self.authorization).call();
        answer.ok()?.body_mut().read_json().ok()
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
        events.map_or_else(Vec::new, |it: Events| it.events)
    }

    /// The services' output from line `first` on.
    pub(crate) fn output(&self, first: u64) -> Option<Output> {
        self.get(&format!("{}?after={first}", kodo_api::OUTPUT))
    }
}
