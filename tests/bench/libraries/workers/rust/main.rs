//! Rust's worker. `../../worker.py` has the commands.

use std::error::Error;
use std::time::Duration;
use std::{env, io, mem};

use zookeeper_client::{Acls, CreateMode, LockClient, LockOptions, LockPrefix};

type Fallible<T> = Result<T, Box<dyn Error>>;

enum Library {
    Lockstead(lockstead_client::Client),
    Redis(rslock::LockManager),
    ZooKeeper(zookeeper_client::Client),
}

enum Guard<'a> {
    Lockstead(lockstead_client::Guard),
    Redis(rslock::LockGuard),
    ZooKeeper(LockClient<'a>),
}

impl Library {
    async fn connect(system: &str) -> Fallible<Self> {
        Ok(match system {
            "lockstead" => Self::Lockstead(lockstead_client::Client::connect(&env::var("LOCKSTEAD_ENDPOINTS")?)?),
            "redis" => Self::Redis(rslock::LockManager::new(vec![format!("redis://{}", env::var("ADDRESS")?)])),
            _ => Self::ZooKeeper(zookeeper_client::Client::connect(&env::var("ADDRESS")?).await?),
        })
    }

    async fn lock(&self, name: &str) -> Fallible<Guard<'_>> {
        Ok(match self {
            Self::Lockstead(client) => {
                Guard::Lockstead(client.lock(name).wait(Duration::from_mins(1)).acquire().await?)
            }
            Self::Redis(manager) => Guard::Redis(manager.acquire(name, Duration::from_secs(30)).await?),
            Self::ZooKeeper(client) => {
                let folder = format!("/{name}");
                let of_folder = CreateMode::Persistent.with_acls(Acls::anyone_all());
                let options = LockOptions::new(Acls::anyone_all()).with_ancestor_options(of_folder)?;
                Guard::ZooKeeper(client.lock(LockPrefix::new_curator(&folder, "lock-")?, b"", options).await?)
            }
        })
    }
}

impl Guard<'_> {
    async fn release(self) -> Fallible<()> {
        match self {
            Self::Lockstead(guard) => guard.release().await?,
            Self::Redis(guard) => guard.release().await,
            Self::ZooKeeper(guard) => {
                // A drop would release in the background, and the next caller would queue behind its own lock.
                guard.client().delete(guard.lock_path(), None).await?;
                mem::forget(guard);
            }
        }
        Ok(())
    }

    fn is_renewed(&self) -> bool {
        matches!(self, Self::Lockstead(guard) if guard.is_held())
    }
}

#[tokio::main]
async fn main() -> Fallible<()> {
    let library = Library::connect(&env::args().nth(1).ok_or("the system is missing")?).await?;
    let mut kept = Vec::new();
    // This blocks no thread but the main one: others renew the locks.
    for line in io::stdin().lines() {
        let mut answer = "done".to_owned();
        match line?.split(' ').collect::<Vec<_>>()[..] {
            ["cycle", name, count] => {
                for _ in 0..count.parse::<u32>()? {
                    library.lock(name).await?.release().await?;
                }
            }
            ["lock", name, count] => {
                for index in 0..count.parse::<u32>()? {
                    kept.push(library.lock(&format!("{name}-{index}")).await?);
                }
            }
            ["unlock"] => {
                for guard in kept.drain(..) {
                    guard.release().await?;
                }
            }
            _ => answer = kept.iter().filter(|guard| guard.is_renewed()).count().to_string(),
        }
        println!("{answer}");
    }
    Ok(())
}
