//! A nemesis that renews certificates. Each node in turn gets new certificate files, shuts down gracefully, and
//! restarts.

use super::super::{Injection, Nemesis, Requirement, RunProperties};
use super::shut_down;
use crate::db::{Launch, Node};
use crate::fabric;
use anyhow::{Context, ensure};
use std::ffi::OsString;
use std::time::Duration;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The nemesis that gives every node a new certificate.
pub(in crate::nemesis) const CERTIFICATES: Nemesis = Nemesis {
    name: "certificates",
    about: "one node after the other gets a new certificate, ends, and starts again; its neighbour looks at it",
    cannot: |ground: &RunProperties| match (ground.nodes, fabric::is_inside()) {
        (1, _) => Some("a node that is alone shows none".to_owned()),
        (_, true) => None,
        (_, false) => Some("nodes show none on loopback".to_owned()),
    },
    needs: Requirement::Nothing,
    strike: |case, _| {
        Box::pin(async move {
            let nodes = &case.scene.db.nodes;
            for (place, node) in nodes.iter().enumerate() {
                let victim = case.claim_node(node)?;
                let certificate = case.scene.db.fabric.renew_certificate(victim.member())?;
                shut_down(&victim).await?;
                victim.start().await?;
                let shown = handshake_output(case, &nodes[(place + 1) % nodes.len()], &victim).await?;
                ensure!(shown.contains(certificate.trim()), "node {} shows another certificate: {shown}", victim.id);
            }
            case.record_effect(&case.scene.db.ids(), "every node shows a new certificate");
            Ok(())
        })
    },
};

/// Returns the output of a TLS handshake between two nodes, including the certificate that `to` presents.
async fn handshake_output(case: &Injection<'_>, from: &Node, to: &Node) -> anyhow::Result<String> {
    let fabric = &case.scene.db.fabric;
    let dir = fabric.certificates().context("nodes show no certificates here")?;
    let file = |name: String| dir.join(name).into_os_string();
    let own = from.member();
    let mut args: Vec<OsString> = vec!["s_client".into(), "-connect".into(), to.peer().to_string().into()];
    for (option, value) in [
        ("-CAfile", file("ca.pem".to_owned())),
        ("-cert", file(format!("node-{own}.pem"))),
        ("-key", file(format!("node-{own}.key"))),
        ("-servername", format!("node-{}", to.member()).into()),
        // Use the same protocol as peers, so that the connection looks like a peer's.
        ("-alpn", "h2".into()),
    ] {
        args.extend([option.into(), value]);
    }
    let launch =
        Launch { through: fabric.command_prefix(from.id), program: "openssl".into(), args, ..Launch::default() };
    Ok(String::from_utf8_lossy(&launch.output(HANDSHAKE_TIMEOUT).await?.stdout).into_owned())
}
