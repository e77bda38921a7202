//! Rust that was written against each release. If it no longer compiles, fix the library: these files never change.

#[path = "../../../releases/3dbcc9b/program.rs"]
mod program_3dbcc9b;
#[path = "../../../releases/4c4eb8b/program.rs"]
mod program_4c4eb8b;
#[path = "../../../releases/7a86b8b/program.rs"]
mod program_7a86b8b;
#[path = "../../../releases/9f7ba7ec/program.rs"]
mod program_9f7ba7ec;
#[path = "../../../releases/d2658352/program.rs"]
mod program_d2658352;
#[path = "../../../releases/df7ef9a/program.rs"]
mod program_df7ef9a;
#[expect(dead_code, unused_imports, clippy::pedantic, clippy::single_match, reason = "generated, and only compiled")]
#[expect(clippy::needless_lifetimes, reason = "generated")]
#[path = "../../../releases/signatures/mod.rs"]
mod signatures;

use crate::harness::cluster::Cluster;
use crate::harness::rerun;

#[test]
fn the_rust_program_of_each_release_still_works() {
    if rerun::has_rerun_alone("cli::releases::programs::the_rust_program_of_each_release_still_works") {
        return;
    }
    let cluster = Cluster::start(1);
    let endpoint = format!("http://{}", cluster.api(1).address);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(program_3dbcc9b::run(&endpoint));
    runtime.block_on(program_4c4eb8b::run(&endpoint));
    runtime.block_on(program_df7ef9a::run(&endpoint));
    runtime.block_on(program_7a86b8b::run(&endpoint));
    runtime.block_on(program_9f7ba7ec::run(&endpoint));
    runtime.block_on(program_d2658352::run(&endpoint));
}
