//! The limits on the work of listings, subscriptions and scripts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use lockstead_core::insight::{QueueReport, QueuesAsk, Top, TopAsk};
use lockstead_core::{
    Batch, Caller, Extent, Fence, Hold, Keys, LeaseTime, LockKey, LockName, Metadata, Mode, Op, Record, Table, Token,
    Ttl, Via, WallTime,
};
use lockstead_raft::{Feed, ScriptCall, SubmitError, Undelivered, wall_time};
use tokio::time::Instant;

use super::budgets::{Budgets, LISTINGS_MAX};
use super::command::Command;
use super::draft::Draft;
use super::failure::Failure;
use super::key::Ttls;
use super::listing::{KEYS_MAX, Pages, Search};
use super::lua::{self, Budget};
use super::resp::Reply;
use super::scripts::{Invocation, Scripts};
use super::subscriptions::Subscriptions;
use crate::config::ServerConfig;
use crate::gate::Gate;
use crate::node::Locks;

/// A table of Redis keys that counts its reads.
#[derive(Clone)]
struct CountingNode {
    table: Arc<Table>,
    reads: Arc<AtomicUsize>,
}

impl Locks for CountingNode {
    async fn submit(&self, _by: Caller, _op: Op, _time_left: Duration) -> Result<lockstead_raft::Reply, SubmitError> {
        Err(SubmitError::NoLeader)
    }

    async fn submit_undelivered(
        &self,
        by: Caller,
        op: Op,
        time_left: Duration,
    ) -> Result<Undelivered<'_>, SubmitError> {
        self.submit(by, op, time_left).await.map(Undelivered::from)
    }

    async fn submit_batch(
        &self,
        by: Caller,
        ops: Vec<Op>,
        time_left: Duration,
    ) -> Vec<Result<Undelivered<'_>, SubmitError>> {
        join_all(ops.into_iter().map(|op| self.submit_undelivered(by.clone(), op, time_left))).await
    }

    fn read_now<T>(&self, show: impl FnOnce(&Table) -> T) -> Result<T, SubmitError> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        Ok(show(&self.table))
    }

    fn with_keys<T>(&self, show: impl FnOnce(&Keys) -> T) -> T {
        show(self.table.keys())
    }

    fn is_cut_off(&self) -> bool {
        false
    }

    async fn read<T: Send>(
        &self,
        show: impl FnOnce(&Table) -> T + Send,
        _time_left: Duration,
    ) -> Result<T, SubmitError> {
        Ok(show(&self.table))
    }

    async fn queues(&self, _ask: QueuesAsk, _time_left: Duration) -> Result<QueueReport, SubmitError> {
        Err(SubmitError::NoLeader)
    }

    fn with_feed<T>(&self, show: impl FnOnce(&Table, &mut Feed) -> T) -> Result<T, SubmitError> {
        self.read_now(|table| show(table, &mut lockstead_raft::sim::empty_feed()))
    }

    async fn catch_up(&self, _age_max: Duration, time_left: Duration) -> Result<(), SubmitError> {
        self.read(|_| (), time_left).await
    }

    fn cluster_time(&self) -> WallTime {
        wall_time()
    }

    async fn learn_cluster_time(&self) {}

    fn has_lost_leader(&self) -> bool {
        false
    }

    async fn top(&self, _ask: TopAsk, _time_left: Duration) -> Result<Top, SubmitError> {
        Err(SubmitError::NoLeader)
    }

    fn count_refusal(&self, _lock: &LockKey) {}

    fn offer_scripts(&self, _cache: impl Fn(ScriptCall) -> Option<Vec<u8>> + Send + Sync + 'static) {}

    async fn call_script_caches(&self, _call: ScriptCall) -> Option<Vec<u8>> {
        None
    }
}

impl CountingNode {
    fn with(keys: impl Iterator<Item = String>) -> Self {
        let hold = |(fence, key): (u64, String)| Hold {
            lock: LockKey::in_default(&LockName::parse(&key).unwrap()),
            fence: Fence(fence),
            token: Token([0; 16]),
            owner: None,
            request_id: None,
            key: None,
            mode: Mode::Exclusive,
            extent: Extent::via(Via::Redis),
            ttl: Ttl::DEFAULT,
            deadline: LeaseTime(0),
            delay_ms: 0,
            acquired_at: WallTime(0),
            metadata: Metadata::default(),
            cooldown: None,
            done: false,
            waited_ms: 0,
            steps: None,
            use_number: 0,
        };
        let (mut table, records) = (Table::default(), (1..).zip(keys).map(hold).map(Record::Hold).collect());
        table.apply(1, 1, Batch { term: 1, time: LeaseTime(0), records });
        Self { table: Arc::new(table), reads: Arc::default() }
    }

    async fn run(&self, budgets: &Budgets, search: Search<'_>) -> Result<Reply, Failure> {
        let gate = Gate::new(self.clone(), &ServerConfig::default());
        search.run((self, &gate, budgets), &Caller::Trusted, 0).await
    }

    /// Scans to the end. Returns the number of keys, and how often the table was read.
    async fn scan(&self, pattern: &str) -> (usize, usize) {
        let (budgets, options) = (Budgets::new(), ["match".into(), pattern.into()]);
        let (mut cursor, mut found) = (b"0".to_vec(), BTreeSet::new());
        loop {
            let reply = self.run(&budgets, Search::of_scan(&cursor, &options).unwrap()).await;
            let Ok(Reply::Array(parts)) = reply else { panic!("{reply:?}") };
            let [Reply::Bulk(next), Reply::Array(keys)] = &parts[..] else { panic!("{parts:?}") };
            assert!(keys.len() <= KEYS_MAX && keys.iter().all(|key| found.insert(format!("{key:?}"))));
            if next == b"0" {
                return (found.len(), self.reads.swap(0, Ordering::Relaxed));
            }
            cursor.clone_from(next);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_whole_scan_reads_each_key_about_once() {
    let node = CountingNode::with((0..50_000).rev().map(|number| format!("{}/{number}", number % 2)));
    for (pattern, keys, reads_max) in
        [("*", 50_000, 110), ("1/*", 25_000, 110), ("*7", 5_000, 110), ("none*", 0, 2), ("0/444*", 56, 2)]
    {
        let (found, reads) = node.scan(pattern).await;
        assert!(found == keys && reads <= reads_max, "{pattern}: {found} keys in {reads} reads");
    }
}

#[tokio::test(start_paused = true)]
async fn a_pattern_that_is_slow_to_match_gets_short_pages() {
    let node = CountingNode::with((0..100).map(|number| format!("{number:a>1000}")));
    let (found, reads) = node.scan(&format!("*{}7", "a".repeat(250))).await;
    assert!(found == 1 && reads >= 20, "{found} keys in {reads} reads");
}

#[tokio::test(start_paused = true)]
async fn all_listings_share_one_budget() {
    let (node, budgets) = (CountingNode::with((0..1_000).map(|number| format!("{number:1000}"))), Budgets::new());
    let begun = Instant::now();
    let replies = join_all([(); 21].map(|()| node.run(&budgets, Search::of_keys(b"*")))).await;
    assert!(replies.iter().all(Result::is_ok));
    assert!(begun.elapsed() >= Duration::from_secs(1), "20 MB take a second of paused time");
}

#[tokio::test(start_paused = true)]
async fn a_listing_is_turned_away_while_too_many_run() {
    let (node, budgets) = (CountingNode::with(std::iter::empty()), Budgets::new());
    let running = join_all([(); LISTINGS_MAX].map(|()| Pages::new(&node, &budgets, &Caller::Trusted, ""))).await;
    let refusal = node.run(&budgets, Search::of_keys(b"*")).await.unwrap_err();
    assert_eq!(refusal.to_string(), "TRYAGAIN too many clients list keys at this node");
    drop(running);
    assert_eq!(node.run(&budgets, Search::of_keys(b"*")).await, Ok(Reply::Array(Vec::new())));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_reads_its_changes_only_in_its_turn() {
    let (node, budgets, by) = (CountingNode::with(std::iter::empty()), Budgets::new(), Caller::Trusted);
    let (gate, mut subscriptions) = (Gate::new(node.clone(), &ServerConfig::default()), Subscriptions::default());
    subscriptions
        .add(
            (&node, &gate),
            crate::net::Sender::default(),
            &by,
            0,
            &Command::new(vec!["subscribe".into(), "jobs-channel".into()]),
        )
        .unwrap();
    let turn = budgets.messages.turn(&Caller::Admin).await;
    assert_eq!(subscriptions.messages((&node, &gate), &budgets.messages, &by).now_or_never(), None);
    drop(turn);
    assert_eq!(subscriptions.messages((&node, &gate), &budgets.messages, &by).await, Some(Vec::new()));
}

#[test]
fn a_script_needs_the_full_budget_for_a_long_reply_or_error() {
    let scripts = Scripts::start().unwrap();
    for source in ["return {ARGV[1], ARGV[1]}", "error({err = ARGV[1] .. ARGV[1]})"] {
        let script = scripts.load(source.as_bytes()).unwrap().0;
        let invocation = Invocation { script, keys: Vec::new(), arguments: vec![vec![b'x'; 5_000]] };
        let mut draft = Draft::new(Ttls { max_ms: 0, default_ms: None }, Metadata::default(), WallTime(0));
        let is_over = [Budget::SMALL, Budget::FULL].map(|budget| {
            matches!(lua::evaluate(&invocation, &mut draft, budget), Err(lua::Stop::OutOfMemory | lua::Stop::OutOfTime))
        });
        assert_eq!(is_over, [true, false], "{source}");
    }
}
