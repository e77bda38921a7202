//! Programs that use the real client.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::*;
use crate::programs::{Caller, Manner};
use crate::trace::has_line;
use crate::world::Route;

#[test]
fn an_owner_gets_no_token_whose_release_was_answered_while_the_grant_lay_unread() {
    play(Plan { programs: 1, latency_ms: 15, ..Plan::plain(1) }, async |stage| {
        let program = stage.world.programs().start;
        let caller = Caller::connect(&stage.world, program, 10_000, Arc::default());
        let net = stage.world.net.clone();
        let (done, is_done) = oneshot::channel();
        let main = async move {
            let caller = caller.await;
            let order = caller.repeatable_order();
            net.change_link(program, 1, |link| link.delay_ms = 300);
            caller.work_as_owner(&order, Manner::Patient, 10, Manner::Drops { after_ms: 5 }).await;
            // The next acquire passes the release, and its caller reads the grant after that has been answered.
            net.change_link(program, 1, |link| link.delay_ms = 0);
            caller.work_as_owner(&order, Manner::Stalls { after_ms: 50, length_ms: 500 }, 10, Manner::Patient).await;
            done.send(()).unwrap();
        };
        stage.world.start_program(program, Route::Direct, Box::pin(main));
        is_done.await.unwrap();
        assert!(has_line(|line| line.ends_with("is renewed")) && !has_line(|line| line.contains(" fails: ")));
    });
}
