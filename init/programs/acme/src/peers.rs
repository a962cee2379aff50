//! Exchanges the sealed state with the other nodes: each side of a connection sends its own.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use kodo_processes::proxy::STATE;
use kodo_settings::acme::PORT;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::state::State;
use crate::{AcmeContext, Result};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The wait after each exchange.
const RETRY: Duration = Duration::from_secs(2);
/// The interval of exchanges while both nodes have the same state.
const REFRESH: Duration = Duration::from_secs(60);

/// Sends this node's sealed state, and closes the stream for writing.
async fn send(node: &AcmeContext, stream: &mut TcpStream) -> Result<()> {
    let sealed = node.known.borrow().state.seal(&node.setup.keys[0]);
    stream.write_all(&sealed).await?;
    Ok(stream.shutdown().await?)
}

/// Reads a peer's sealed state, merges it into this node's, and records what the peer has.
async fn receive(node: &AcmeContext, peer: &str, stream: &mut TcpStream) -> Result<()> {
    let mut sealed = Vec::new();
    stream.take(STATE as u64).read_to_end(&mut sealed).await?;
    let theirs = State::open(&node.setup.keys, &sealed).ok_or("it has another key")?;
    node.change(|known| {
        known.state.merge(theirs.clone());
        known.theirs.insert(peer.to_owned(), theirs);
    });
    Ok(())
}

/// Accepts connections from the other nodes, one at a time, and exchanges states with each.
pub(crate) async fn serve(node: Arc<AcmeContext>) -> Result<()> {
    let any: [SocketAddr; 2] =
        [(Ipv6Addr::UNSPECIFIED, PORT).into(), (Ipv4Addr::UNSPECIFIED, PORT).into()];
    let listener = TcpListener::bind(&any[..]).await?;
    loop {
        let Ok((mut stream, from)) = listener.accept().await else { continue };
        if let Some((peer, _)) = node
            .setup
            .peers
            .iter()
            .find(|(_, addresses)| addresses.contains(&from.ip().to_canonical()))
        {
            // After a failure, the other node tries again.
            let _ = timeout(TIMEOUT, async {
                receive(&node, peer, &mut stream).await?;
                send(&node, &mut stream).await
            })
            .await;
        }
    }
}

/// Exchanges states with one peer while it is alive: whenever the states differ, and at regular
/// intervals. After a failure, tries the peer's next address. Never returns.
pub(crate) async fn follow(
    node: Arc<AcmeContext>,
    (peer, addresses): (String, Vec<IpAddr>),
) -> Result<()> {
    for address in addresses.iter().cycle() {
        loop {
            node.wait_until(Duration::MAX, |known| known.facts.peers.contains(&peer)).await;
            let exchange = async {
                let mut stream = TcpStream::connect((*address, PORT)).await?;
                send(&node, &mut stream).await?;
                receive(&node, &peer, &mut stream).await
            };
            let has_failed = !matches!(timeout(TIMEOUT, exchange).await, Ok(Ok(())));
            tokio::time::sleep(RETRY).await;
            if has_failed {
                break;
            }
            node.wait_until(REFRESH, |known| known.theirs.get(&peer) != Some(&known.state)).await;
        }
    }
    std::future::pending().await
}
