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
use crate::{Node, Result};

const PATIENCE: Duration = Duration::from_secs(5);
/// The wait after a failed exchange, and after one that succeeded.
const RETRY: Duration = Duration::from_secs(2);
const REFRESH: Duration = Duration::from_secs(60);

async fn send(node: &Node, stream: &mut TcpStream) -> Result<()> {
    let sealed = node.known.borrow().state.seal(&node.setup.keys[0]);
    stream.write_all(&sealed).await?;
    Ok(stream.shutdown().await?)
}

async fn receive(node: &Node, peer: &str, stream: &mut TcpStream) -> Result<()> {
    let mut sealed = Vec::new();
    stream.take(STATE as u64).read_to_end(&mut sealed).await?;
    let theirs = State::open(&node.setup.keys, &sealed).ok_or("it has another key")?;
    node.change(|known| {
        known.state.merge(theirs.clone());
        known.theirs.insert(peer.to_owned(), theirs);
    });
    Ok(())
}

/// Answers the other nodes, one at a time.
pub(crate) async fn serve(node: Arc<Node>) -> Result<()> {
    let any: [SocketAddr; 2] =
        [(Ipv6Addr::UNSPECIFIED, PORT).into(), (Ipv4Addr::UNSPECIFIED, PORT).into()];
    let listener = TcpListener::bind(&any[..]).await?;
    loop {
        let Ok((mut stream, from)) = listener.accept().await else { continue };
        if let Some((peer, _)) =
            node.setup.peers.iter().find(|peer| peer.1.contains(&from.ip().to_canonical()))
        {
            // After a failure, the other node tries again.
            let _ = timeout(PATIENCE, async {
                receive(&node, peer, &mut stream).await?;
                send(&node, &mut stream).await
            })
            .await;
        }
    }
}

/// Keeps one other node's state equal to this one's, while it is alive.
pub(crate) async fn follow(
    node: Arc<Node>,
    (peer, addresses): (String, Vec<IpAddr>),
) -> Result<()> {
    for address in addresses.iter().cycle() {
        loop {
            node.until(Duration::MAX, |node| node.facts.peers.contains(&peer)).await;
            let exchange = async {
                let mut stream = TcpStream::connect((*address, PORT)).await?;
                send(&node, &mut stream).await?;
                receive(&node, &peer, &mut stream).await
            };
            let has_failed = !matches!(timeout(PATIENCE, exchange).await, Ok(Ok(())));
            tokio::time::sleep(RETRY).await;
            if has_failed {
                break;
            }
            node.until(REFRESH, |node| node.theirs.get(&peer) != Some(&node.state)).await;
        }
    }
    std::future::pending().await
}
