//! What clients do.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use super::Ground;
use super::client::{Client, Hold};
use super::lanes::Lane;
use super::transport::{Ask, Patience, Told, Transport, bytes_of, was_refused};
use crate::clock::{ms, now, pause_until};
use crate::history::{Answer, Lost, Op, Proof, Record, Terms};
use crate::http::Conn;

/// How often a client that will go away looks for an answer.
const LOOK_EVERY: Duration = ms(1);

/// One move, from begin to end. Of 100 moves, as many are of one sort as its range is long.
pub(super) fn one(client: &mut Client) {
    let (lock, terms) = client.choose();
    let (ttl_ms, delay_ms) = (*client.dice.pick(client.lane.ttls_ms), client.delay_ms());
    let op = |wait_ms, owner, request_id| Op::Acquire {
        ttl_ms,
        wait_ms,
        owner,
        request_id,
        queued_ms: 0,
        delay_ms,
        terms: terms.clone(),
        due: None,
    };
    let held = match client.dice.below(100) {
        // Waits for the lock, with a request id, and uses it.
        0..46 => {
            let wait_ms_max = *client.dice.pick(&[300, 1_500, 5_000]);
            let (request_id, wait_ms) = (Some(client.request_id()), client.dice.between(&(0..=wait_ms_max)));
            client.acquire(&lock, op(wait_ms, None, request_id))
        }
        // Tries to get the lock without waiting, with neither id nor owner, and uses it.
        46..64 => client.acquire(&lock, op(0, None, None)),
        // Acquires under the owner of its lane, as others do, and uses it.
        64..74 => {
            let request_id = if client.dice.chance(50) { Some(client.request_id()) } else { None };
            let wait_ms = client.dice.between(&(0..=2_000));
            let owner = Some(client.lane.shared_owner(&client.ground.run, client.ground.origin.elapsed()));
            client.acquire(&lock, op(wait_ms, owner, request_id))
        }
        // Waits, and goes away before it is answered.
        74..83 => {
            abandon(client, &lock, &terms);
            None
        }
        // Asks who holds the lock, twice, at nodes that may differ, and breaks the hold in between now and then.
        _ => {
            let seen = client.ask(&lock, Op::Get);
            if client.dice.chance(15) {
                break_seen(client, &lock, seen);
            }
            client.ask(&lock, Op::Get);
            None
        }
    };
    if let Some(hold) = held {
        keep(client, hold);
    }
}

/// Breaks a hold that a get has shown. Its holder may count on it until its deadline all the same.
fn break_seen(client: &mut Client, lock: &str, seen: Option<Told>) {
    if let Some(Answer::Got { holders, .. }) = seen.map(|told| told.answer)
        && let Some(fence) = holders.get(client.dice.index(holders.len())).copied()
    {
        client.ask(lock, Op::Break { fence, holder_is_dead: false });
    }
}

/// Looks at any lock through any node, also at one that its clients have just left. It does not wait for long: a node
/// that is cut off takes its time.
pub(super) fn watch(client: &mut Client) {
    let (ground, elapsed) = (Arc::clone(&client.ground), client.ground.origin.elapsed());
    let lane = Lane::any(&mut client.dice, ground.crowd.clients);
    let is_current = client.dice.chance(65);
    let lock = if is_current { lane.lock(&ground.run, elapsed) } else { lane.lock_before(&ground.run, elapsed) };
    let at = ground.endpoints.any(&mut client.dice);
    client.ask_at(at, &lock, Op::Get, Patience::Short(ms(300)));
}

fn keep(client: &mut Client, mut hold: Hold) {
    work_under(client, &mut hold);
    leave(client, &hold);
}

/// Uses a hold for a while, as long as it may be counted on.
pub(super) fn work_under(client: &mut Client, hold: &mut Hold) {
    let until = now() + ms(client.dice.between(&client.lane.keep_ms.clone()));
    while now() < until && hold.is_counted_on() && !client.ground.is_stopped() {
        take_step(client, hold);
        client.pause(&(5..=(hold.ttl_ms / 6).clamp(20, 400)));
    }
}

/// Something that a client does while it has the lock.
fn take_step(client: &mut Client, hold: &mut Hold) {
    let lock = hold.any_lock(&mut client.dice);
    match client.dice.below(100) {
        // Writes to the register. Whoever shares an owner does not know whether the others have let go.
        0..40 if !hold.has_owner() && hold.is_counted_on() => {
            let ground = &client.ground;
            let write = ground.registers.write(client.number, &lock, hold.fence, &hold.terms, || ground.us(now()));
            ground.recorder.note(Record::Write(write));
        }
        40..70 => renew(client, &lock, hold),
        // Sends the request that got it the lock once more, to whatever node.
        70..88 => {
            if hold.asked.request_id().is_some() {
                let (lock, op) = hold.repeated(&mut client.dice);
                client.ask(&lock, op);
            }
        }
        _ => {
            client.ask(&lock, Op::Get);
        }
    }
}

fn renew(client: &mut Client, lock: &str, hold: &mut Hold) {
    let ttl_ms = if client.dice.chance(80) { hold.ttl_ms } else { *client.dice.pick(client.lane.ttls_ms) };
    let by = match &hold.asked {
        Op::Acquire { owner: Some(owner), .. } if client.dice.chance(50) => Proof::Owner(owner.clone()),
        _ => Proof::Token(hold.token.clone()),
    };
    let told = client.ask(lock, Op::Renew { by, ttl_ms });
    hold.renewal_came_back(told.as_ref());
}

fn leave(client: &mut Client, hold: &Hold) {
    let (lock, release) = (hold.any_lock(&mut client.dice), Op::Release { token: hold.token.clone(), result: None });
    match client.dice.below(100) {
        0..54 => {
            client.insist(&lock, &release);
        }
        // And once more, as after a lost answer.
        54..62 => {
            client.insist(&lock, &release);
            client.ask(&hold.lock, release);
        }
        // And then renews what is no longer its own.
        62..68 => {
            client.insist(&lock, &release);
            let by = Proof::Token(hold.token.clone());
            client.ask(&hold.lock, Op::Renew { by, ttl_ms: hold.ttl_ms });
        }
        68..78 => release_to_the_gone(client, hold, &release),
        // It breaks its own hold, which nobody else counts on.
        78..82 if !hold.has_owner() => {
            client.insist(&lock, &Op::Break { fence: hold.fence, holder_is_dead: true });
        }
        // It dies: the TTL ends the hold.
        _ => {}
    }
}

/// A request that waits on a connection of its own, whose client may go away.
struct Waiting {
    ground: Arc<Ground>,
    ask: Ask,
    conn: Conn,
    sent: Instant,
}

impl Waiting {
    /// Sends it. `None` if nothing of it went out.
    fn send(client: &mut Client, lock: &str, terms: &Terms) -> Option<Self> {
        let ttl_ms = client.dice.between(&(5_000..=7_000));
        let wait_ms = client.dice.between(&(5_000..=10_000));
        let op = Op::Acquire {
            ttl_ms,
            wait_ms,
            owner: None,
            request_id: None,
            queued_ms: 0,
            delay_ms: 0,
            terms: terms.clone(),
            due: None,
        };
        let ask = Ask { at: client.node(), lock: lock.to_owned(), op, patience: Patience::Full };
        let ground = Arc::clone(&client.ground);
        let Ok(mut conn) = Conn::open(ask.at.address) else {
            ground.recorder.note_unreachable(ask.at.node, ground.us(now()));
            return None;
        };
        let sent = now();
        // What cannot be sent is lost: whoever looks for the answer sees that.
        let _lost = conn.send(&bytes_of(lock, &ask.op, None));
        Some(Self { ground, ask, conn, sent })
    }

    /// Waits until then, or until an answer begins to come: it is to be read at once, so that it counts as received
    /// when it was.
    fn pause_until(&self, until: Instant) {
        while !self.conn.has_bytes() && now() < until {
            pause_until(until.min(now() + LOOK_EVERY));
        }
    }

    /// The answer, if it is there already; else the client goes away, by a reset or a close.
    fn receive_or_go(mut self, transport: &Transport, by_reset: bool) -> Option<Hold> {
        if was_refused(&self.ask.at, &self.conn) {
            self.ground.recorder.note_unreachable(self.ask.at.node, self.ground.us(now()));
            return None;
        }
        if self.conn.has_bytes() {
            let told = transport.receive(&self.ground, &self.ask, &mut self.conn, self.sent);
            return Hold::from(&self.ask.lock, &self.ask.op, &told);
        }
        if by_reset {
            self.conn.reset();
        } else {
            drop(self.conn);
        }
        let why = Lost::Abandoned { at_us: self.ground.us(now()) };
        transport.note(&self.ground, &self.ask, self.sent, None, Answer::Unknown { why });
        None
    }
}

/// Waits, and goes away; if the answer was quicker, it is taken as any other.
fn abandon(client: &mut Client, lock: &str, terms: &Terms) {
    let Some(waiting) = Waiting::send(client, lock, terms) else { return };
    waiting.pause_until(now() + ms(client.dice.between(&(20..=600))));
    let by_reset = client.dice.chance(50);
    if let Some(hold) = waiting.receive_or_go(&client.transport, by_reset) {
        keep(client, hold);
    }
}

/// Releases while another waits whose connection ends within milliseconds of it.
fn release_to_the_gone(client: &mut Client, hold: &Hold, release: &Op) {
    let Some(waiting) = Waiting::send(client, &hold.lock, &hold.terms) else { return };
    waiting.pause_until(now() + ms(client.dice.between(&(20..=200))));
    let (by_reset, transport) = (client.dice.chance(50), Transport::new(client.number));
    let goes_at = now() + Duration::from_micros(client.dice.between(&(0..=6_000)));
    let going = thread::spawn(move || {
        waiting.pause_until(goes_at);
        waiting.receive_or_go(&transport, by_reset)
    });
    client.insist(&hold.lock, release);
    if let Ok(Some(hold)) = going.join() {
        keep(client, hold);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;
    use crate::clock::secs;
    use crate::dice::Dice;
    use crate::workload::{Crowd, Endpoint, Recorder};

    /// A node that answers one request with these bytes.
    fn answers_once(bytes: &'static [u8]) -> Endpoint {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            stream.read_exact(&mut [0]).unwrap();
            stream.write_all(bytes).unwrap();
            // Until the client has gone.
            stream.read_to_end(&mut Vec::new())
        });
        Endpoint { node: 1, address, link: None }
    }

    #[test]
    fn an_answer_that_comes_before_the_client_goes_is_received_when_it_comes() {
        let endpoint = answers_once(b"HTTP/1.1 429 Too Many Requests\r\ncontent-length: 2\r\n\r\n{}");
        let crowd = Crowd { clients: 1, watchers: 0, sharers: 0, runners: 0 };
        let ground = Ground::new(now(), "a".into(), 1, crowd, vec![endpoint], Recorder::default());
        let mut client = Client::new(0, Dice::new(1, 1), Arc::new(ground));
        let waiting = Waiting::send(&mut client, "a", &Terms::default()).unwrap();
        waiting.pause_until(now() + secs(60));
        assert!(waiting.receive_or_go(&client.transport, false).is_none());
        let records = client.ground.recorder.take().records;
        let [Record::Call(call)] = &records[..] else { panic!("{records:?}") };
        assert!(matches!(call.answer, Answer::Refused { status: 429, .. }), "{call:?}");
        assert!(call.received_us.unwrap() - call.sent_us < 30_000_000, "{call:?}");
    }
}
