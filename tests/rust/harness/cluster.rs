//! A cluster of real processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use lockstead_chaos::cluster::disks::Disks;
use lockstead_chaos::cluster::proxy::Proxy;
use lockstead_chaos::cluster::{self, Layout, Links, ProxiedLinks};
use lockstead_chaos::tls::Certs;
use serde_json::json;
use tempfile::TempDir;

use super::api::Api;
use super::clock::{eventually, now, secs};
use super::locker::insist;
use super::node::{LOCKSTEAD, Node};
use super::ports::free_address;

const START_WITHIN: Duration = secs(30);

/// How a cluster is to be.
#[derive(Debug)]
pub(crate) struct Setup(cluster::Setup);

impl Setup {
    pub(crate) fn of(nodes: u64) -> Self {
        Self(cluster::Setup::new(nodes, LOCKSTEAD.into(), PathBuf::new()))
    }

    /// With elections so late that a busy machine causes none: for tests that count terms.
    pub(crate) fn steady(nodes: u64) -> Self {
        Self::of(nodes).with_args(&["--election-ms", "1800"])
    }

    /// With a proxy on each link from a node to its peer.
    pub(crate) fn with_proxied_peers(self) -> Self {
        Self(cluster::Setup { peers: Links::Proxied, ..self.0 })
    }

    /// With a proxy on each link: from a node to its peer, and from clients to a node.
    pub(crate) fn through_proxies(self) -> Self {
        Self(cluster::Setup { peers: Links::Proxied, clients: Links::Proxied, ..self.0 })
    }

    /// With a pipe on the way from each node to its log file.
    pub(crate) fn with_piped_logs(self) -> Self {
        Self(cluster::Setup { logs: Links::Proxied, ..self.0 })
    }

    /// With syncs that can be made to hang.
    pub(crate) fn with_disks(self, disks: &Disks) -> Self {
        Self(cluster::Setup { disks: Some(disks.clone()), ..self.0 })
    }

    /// With TLS between all. The interfaces of its nodes are called as the administrator.
    pub(crate) fn with_tls(self, home: &Path) -> Self {
        let certs = Certs::make(Path::new(LOCKSTEAD), home.join("certs")).expect("certificates");
        Self(cluster::Setup { certs: Some(certs), ..self.0 })
    }

    /// The certificates of a cluster with TLS.
    pub(crate) fn certs(&self) -> &Certs {
        self.0.certs.as_ref().expect("the cluster has TLS")
    }

    /// With a mistake that the nodes make on purpose.
    pub(crate) fn with_bug(self, bug: &str) -> Self {
        Self(cluster::Setup { env: vec![("LOCKSTEAD_BUG".to_owned(), bug.to_owned())], ..self.0 })
    }

    /// With more options for each node.
    pub(crate) fn with_args(self, args: &[&str]) -> Self {
        Self(cluster::Setup { args: args.iter().map(|arg| (*arg).to_owned()).collect(), ..self.0 })
    }

    /// With more options for the first node.
    pub(crate) fn with_founder_args(self, args: &[&str]) -> Self {
        Self(cluster::Setup { founder_args: args.iter().map(|arg| (*arg).to_owned()).collect(), ..self.0 })
    }

    /// With a bound on the files and sockets of one node.
    pub(crate) fn with_descriptors(self, id: u64, descriptors_max: u32) -> Self {
        Self(cluster::Setup { descriptors_max: [(id, descriptors_max)].into(), ..self.0 })
    }

    /// Starts the cluster and waits until every node is a voter that knows the leader.
    pub(crate) fn start(self) -> Cluster {
        let home = TempDir::new().expect("a directory");
        let Layout { nodes, links } = self.0.lay_out().expect("free ports");
        let started = nodes.into_iter().map(|(id, (api, launch))| {
            let mut node = Node::launched_by(id, api, home.path(), launch);
            node.start();
            (id, node)
        });
        let nodes = started.collect();
        let args = self.0.args.into_iter().chain(self.0.certs.iter().flat_map(Certs::args)).collect();
        let cluster = Cluster { nodes, links, args, home };
        cluster.wait_until_ready();
        cluster
    }
}

/// A running cluster. Everything ends with it.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(super) nodes: BTreeMap<u64, Node>,
    links: ProxiedLinks,
    /// Further options of each node.
    pub(super) args: Vec<String>,
    pub(super) home: TempDir,
}

impl Cluster {
    pub(crate) fn start(nodes: u64) -> Self {
        Setup::of(nodes).start()
    }

    /// With a proxy on each link between nodes, and from clients to each node.
    pub(crate) fn through_proxies(nodes: u64) -> Self {
        Setup::of(nodes).through_proxies().start()
    }

    /// A further node on an empty directory joins the others; returns its id once it is a voter.
    pub(crate) fn add_node(&mut self) -> u64 {
        let id = self.start_joiner();
        self.wait_until_ready();
        id
    }

    /// A further node on an empty directory begins to join the others; returns its id.
    pub(crate) fn start_joiner(&mut self) -> u64 {
        self.start_joiner_with(&[])
    }

    /// As [`Self::start_joiner`], with more options for that node.
    pub(crate) fn start_joiner_with(&mut self, options: &[&str]) -> u64 {
        let id = self.ids().last().map_or(1, |last| last + 1);
        let (api, peer) = (free_address(), free_address());
        let members: Vec<String> = self.nodes.values().map(|node| node.api_address.to_string()).collect();
        let mut args: Vec<String> = vec!["serve".into(), "--node-id".into(), id.to_string()];
        args.extend(["--listen".into(), api.to_string(), "--peer-listen".into(), peer.to_string()]);
        args.extend(["--join".into(), members.join(",")]);
        args.extend(self.args.iter().cloned());
        args.extend(options.iter().map(ToString::to_string));
        let mut node = Node::new(id, api, self.home.path(), args);
        node.start();
        self.nodes.insert(id, node);
        id
    }

    pub(crate) fn make_leader(&self, id: u64) {
        eventually(&format!("node {id} leads"), secs(60), || {
            self.api(id).transfer(Some(id)).ok()?;
            (self.leader() == id).then_some(())
        });
    }

    pub(crate) fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("a node of the cluster")
    }

    /// Does something to each of some nodes, in the order given.
    pub(crate) fn each(&mut self, ids: &[u64], mut what: impl FnMut(&mut Node)) {
        for id in ids {
            what(self.node(*id));
        }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    pub(crate) fn others(&self, id: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|other| *other != id).collect()
    }

    /// Where clients call a node: through the proxy on their link to it, if there is one.
    pub(crate) fn api(&self, id: u64) -> Api {
        self.links.clients.get(&id).map_or(self.nodes[&id].api(), |link| Api::at(link.address()))
    }

    pub(crate) fn apis(&self) -> Vec<Api> {
        self.nodes.keys().map(|id| self.api(*id)).collect()
    }

    pub(crate) fn apis_without(&self, id: u64) -> Vec<Api> {
        self.others(id).into_iter().map(|other| self.api(other)).collect()
    }

    pub(crate) fn wait_until_ready(&self) {
        eventually("every node is a voter and knows the leader", START_WITHIN, || {
            self.nodes.values().all(|node| node.api().is_ready_among(self.nodes.len())).then_some(())
        });
    }

    /// Who leads, as the nodes that are given say: the leader of the highest term, if it says so itself.
    pub(crate) fn leader_among(&self, ids: &[u64]) -> u64 {
        eventually("a node leads", START_WITHIN, || {
            let views = ids.iter().filter_map(|id| self.api(*id).patient_for(secs(1)).cluster().ok());
            let newest = views.max_by_key(|view| view.number("term"))?;
            let leader = newest.body["leader"].as_u64().filter(|leader| ids.contains(leader))?;
            let own = self.api(leader).patient_for(secs(1)).cluster().ok()?;
            (own.body["leader"].as_u64() == Some(leader) && own.number("term") == newest.number("term"))
                .then_some(leader)
        })
    }

    pub(crate) fn leader(&self) -> u64 {
        self.leader_among(&self.ids())
    }

    /// Who leads, and the others, which have to be `N`.
    pub(crate) fn leader_and_others<const N: usize>(&self) -> (u64, [u64; N]) {
        self.leader_and_others_among(&self.ids())
    }

    /// Who leads of the nodes that are given, and the others of them, which have to be `N`.
    pub(crate) fn leader_and_others_among<const N: usize>(&self, ids: &[u64]) -> (u64, [u64; N]) {
        let leader = self.leader_among(ids);
        let others: Vec<u64> = ids.iter().copied().filter(|id| *id != leader).collect();
        (leader, others.try_into().expect("as many others as are named"))
    }

    /// The moment at which a leader with a quorum answered, asked from now on. What lies between a fault and this
    /// moment is more than the time without such a leader, by what one question takes.
    pub(crate) fn when_led_again(&self, ids: &[u64]) -> Instant {
        let apis: Vec<Api> = ids.iter().map(|id| self.api(*id).patient_for(secs(1))).collect();
        insist(&apis, START_WITHIN, |api| api.get("nobody-ever-holds-this")).must_be(404, "not_held").received
    }

    pub(crate) fn kill_and_restart(&mut self, id: u64) -> Instant {
        let killed = now();
        self.node(id).kill();
        self.node(id).start();
        killed
    }

    pub(crate) fn kill_all(&mut self) {
        self.nodes.values_mut().for_each(Node::kill);
    }

    pub(crate) fn start_all(&mut self) {
        self.nodes.values_mut().for_each(Node::start);
    }

    /// The proxy on the link by which `from` calls `to`.
    pub(crate) fn link(&self, from: u64, to: u64) -> &Arc<Proxy> {
        &self.links.peers[&(from, to)]
    }

    /// The links by which clients call the nodes.
    pub(crate) fn client_links(&self) -> impl Iterator<Item = &Arc<Proxy>> {
        self.links.clients.values()
    }

    /// Every link from and to a node, but those of clients.
    pub(crate) fn links_of(&self, id: u64) -> impl Iterator<Item = &Arc<Proxy>> {
        self.links.of(id)
    }

    /// How many requests wait for locks.
    pub(crate) fn waiting(&self) -> usize {
        self.nodes.values().filter_map(|node| node.api().waiting()).sum()
    }

    #[track_caller]
    pub(crate) fn wait_until_waiting(&self, waiters: usize) {
        eventually(&format!("{waiters} requests wait"), secs(20), || (self.waiting() == waiters).then_some(()));
    }

    /// The cluster still does its job through every node.
    #[track_caller]
    pub(crate) fn must_work(&self) {
        for (id, node) in &self.nodes {
            let body = json!({"name": format!("works through {id}"), "ttl_ms": 2_000});
            insist(&[node.api()], secs(15), |api| api.acquire(&body)).must_be_ok();
        }
    }
}
