//! Clusters of real processes under faults. `LOCKSTEAD_TEST_SCALE=full` takes the full sizes.

#![cfg(test)]

#[path = "../harness/mod.rs"]
mod harness;

mod abandoned;
mod admin_ends;
mod backup;
mod basics;
mod batches;
mod breaks;
mod cancels;
mod certificates;
mod chains;
mod cut_off;
mod early_refusals;
mod failover;
mod founding;
mod growth;
mod guards;
mod half_broken;
mod half_changes;
mod herd;
mod histories;
mod hold_offs;
mod identity;
mod insight;
mod job_room;
mod job_settings;
mod jobs;
mod limits;
mod lists;
mod logs;
mod lost_answers;
mod lost_data;
mod membership;
mod moves;
mod names;
mod out_of_touch;
mod pools;
mod queues;
mod quorum;
mod redis;
mod renewals;
mod restarts;
mod searches;
mod secure;
mod separate_clusters;
mod sharing;
mod slow_clients;
mod snapshots;
mod stale_backups;
mod stale_tokens;
mod stalls;
mod strain;
mod streams;
mod terraform;
mod transcripts;
mod turmoil;
mod upgrades;
mod values;
mod watching;
