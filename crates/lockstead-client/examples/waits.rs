//! Rust's service for `tests/clients/waits`, which describes its input and output. Its workers are tasks.

use std::error::Error;
use std::time::Duration;

use futures::future::BoxFuture;
use lockstead_client::Client;
use serde::Deserialize;
use serde_json::json;
use tokio::runtime::Runtime;

const LONG: Duration = Duration::from_mins(5);

#[derive(Deserialize)]
struct Worker {
    names: Vec<String>,
    work: f64,
}

fn main() -> Result<(), Box<dyn Error>> {
    let runtime = Runtime::new()?;
    let client = Client::connect(&std::env::var("LOCKSTEAD_ENDPOINTS")?)?;
    for line in std::io::stdin().lines() {
        runtime.spawn(nest(client.clone(), serde_json::from_str(&line?)?, Vec::new()));
    }
    Ok(())
}

fn nest(client: Client, worker: Worker, mut fences: Vec<u64>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let Some(name) = worker.names.get(fences.len()) else {
            tokio::time::sleep(Duration::from_secs_f64(worker.work)).await;
            return println!("{}", json!({"names": worker.names, "fences": fences}));
        };
        let lock = client.lock(name).ttl(LONG).wait(LONG);
        let work = |fence| {
            fences.push(fence);
            nest(client, worker, fences)
        };
        if let Err(error) = lock.run(work).await {
            eprintln!("{error}");
        }
    })
}
