//! What carries requests to other machines: TLS with its certificates, and the HTTP client.

pub mod http;
pub mod tls;
