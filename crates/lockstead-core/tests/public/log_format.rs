//! The bytes of a batch are what another version of this program finds in its log.

use lockstead_core::jobs::{Failure, Job, JobExtra, JobNotes, Jobs, Pause, Run, RunResult, Schedule, Span};
use lockstead_core::name::{CronExpression, ZoneName};
use lockstead_core::record::{BATCH_HEADER_BYTES, BatchError, DropExtra};
use lockstead_core::steps::{RunningStep, StepId, Steps};
use lockstead_core::{
    Batch, BatchEncoder, BreakReason, Cooldown, DropReason, Extent, Fence, Hold, Key, KeyHash, KeyName, KeySecret,
    LeaseTime, Level, Live, LockKey, LockName, Metadata, Mode, NamespaceName, OwnerName, Record, RequestId, Scope,
    Table, Token, Ttl, WallTime,
};

use crate::mutations;

fn lock() -> LockKey {
    LockKey::new(&NamespaceName::parse("ns").expect("within bounds"), &LockName::parse("é").expect("within bounds"))
}

fn hold() -> Hold {
    Hold {
        lock: lock(),
        fence: Fence(300),
        token: Token([0xab; 16]),
        owner: Some(OwnerName::parse("me").expect("within bounds")),
        request_id: Some(RequestId::parse("0123456789abcdef").expect("within bounds")),
        key: None,
        mode: Mode::Shared,
        ttl: Ttl::DEFAULT,
        deadline: LeaseTime(70_000),
        delay_ms: 4,
        acquired_at: WallTime(1_700_000_000_000),
        metadata: Metadata::parse(vec![("k".to_owned(), "v".to_owned())]).expect("within bounds"),
        cooldown: Some(Box::new(Cooldown::Broken(BreakReason::parse("no").expect("within bounds")))),
        done: false,
        waited_ms: 0,
        steps: None,
        use_number: 0,
        extent: Extent::default(),
    }
}

fn batch() -> Batch {
    Batch {
        term: 3,
        time: LeaseTime(0x0102),
        records: vec![
            Record::Hold(hold()),
            Record::Drop { lock: lock(), fence: Fence(1), reason: DropReason::GivenBack },
            Record::Restate(Live::Hold(hold())),
            Record::Key(key()),
        ],
    }
}

fn key() -> Key {
    Key {
        name: KeyName::parse("ab").expect("a name"),
        revision: 2,
        secrets: vec![KeySecret { hash: KeyHash([0xcd; 32]), until: Some(WallTime(5)) }],
        scopes: vec![Scope::parse("read:a").expect("a scope")],
        changed_at: WallTime(7),
        expires_at: None,
        locks_max: Some(9),
    }
}

const HEADER: &str = "01 0300000000000000 0201000000000000";
const HOLD: &str = "056e7300c3a9 fb2c01 abababababababababababababababab 01026d65 011030313233343536373839616263646566 00 01 \
                    fb3075 fc70110100 04 fd0068e5cf8b010000 01016b0176 0101026e6f 00";
const DROP: &str = "01 056e7300c3a9 01 02";
/// In front of and behind the hash of its secret.
const KEY: [&str; 2] = ["03 026162 02 01", "0105 01 06726561643a61 07 00 0109"];

fn golden() -> String {
    let key = KEY.join(&"cd".repeat(32));
    format!("{HEADER} 00 {HOLD} {DROP} 02 00 {HOLD} {key}").replace(' ', "")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

fn unhex(text: &str) -> Vec<u8> {
    let text = text.replace(' ', "");
    (0..text.len() / 2).map(|at| u8::from_str_radix(&text[2 * at..2 * at + 2], 16).expect("hex digits")).collect()
}

/// Checks that the batch has these records in the log, and that they are read at each level from `first` on.
#[track_caller]
fn check_since(first: Level, batch: &Batch, records: &str) {
    let at_level = |level: u8| unhex(&format!("{level:02x} {} {records}", &HEADER[2..]));
    assert_eq!(batch.encode(), at_level(Level::FLOOR.0));
    for level in first.0..=Level::NEWEST.0 {
        assert_eq!(Batch::decode(&at_level(level)).as_ref(), Ok(batch), "level {level}");
    }
}

#[test]
fn holds_of_the_first_release_decode_with_all_their_fields() {
    let old = "056e7300c3a9 fb2c01 abababababababababababababababab 01026d65 011030313233343536373839616263646566 \
               000100 fb3075 fc70110100 04 fd0068e5cf8b010000 01016b0176";
    let mut bytes = unhex(&format!("{HEADER} 00 {old} {DROP} 02 00 {old}"));
    let hold = Hold { mode: Mode::Exclusive, cooldown: None, ..hold() };
    let expected = [Record::Hold(hold.clone()), batch().records[1].clone(), Record::Restate(Live::Hold(hold))];
    assert_eq!(Batch::decode(&bytes).unwrap().records, expected);
    bytes[0] = 2;
    assert!(Batch::decode(&bytes).is_err(), "level 2 never had that form");
}

#[test]
fn the_level_is_that_of_the_highest_batch_that_was_not_void() {
    let switch = BatchEncoder::at_level(Level::TWO, 3, LeaseTime(0)).into_bytes();
    assert_eq!(switch, unhex("02 0300000000000000 0000000000000000"));
    let mut table = Table::default();
    for (index, term, bytes, level) in [(1, 2, &switch, 1), (2, 3, &switch, 2), (3, 3, &unhex(&golden()), 2)] {
        table.apply_encoded(index, term, bytes).unwrap();
        assert_eq!(table.level(), Level(level), "entry {index}");
    }
    assert_eq!(table.holds(&lock()).len(), 1);
}

#[test]
fn a_batch_encodes_to_the_bytes_it_always_did() {
    check_since(Level::ONE, &batch(), &golden()[2 * BATCH_HEADER_BYTES..]);
}

#[test]
fn a_job_with_its_key_and_notes_lies_in_these_bytes() {
    const JOB: &str = "056e7300c3a9 06406461696c79 03555443 01 0102 03 04 05 0106 00 00 00";
    const NOTES: &str = "01 0172 07 01026162 0108 0109 01000a";
    const EXTRAS: &str = "01 00 06406461696c79 03555443 010c 0d";
    let job = Job {
        lock: lock(),
        schedule: Schedule {
            expression: CronExpression::parse("@daily").unwrap(),
            zone: ZoneName::parse("UTC").unwrap(),
        },
        due_since: WallTime(1),
        done_period: Some(WallTime(2)),
        last_start: Run {
            fence: Fence(3),
            period: WallTime(4),
            started_at: WallTime(5),
            duration_ms: Some(6),
            host: None,
        },
        last_success: None,
        last_failure: None,
        notes: JobNotes::default(),
    };
    let pause = Pause { reason: BreakReason::parse("r").unwrap(), at: WallTime(7), by: Some(key().name) };
    let (pause, failure) = (Some(Box::new(pause)), Some(Failure::Exit(10)));
    let notes =
        JobNotes { pause, overdue_after_ms: Some(8), counts_after: Some(WallTime(9)), failure, earlier: Vec::new() };
    let span = Span { schedule: job.schedule.clone(), after: Some(WallTime(12)), until: WallTime(13) };
    let mut table = Table::default();
    for (index, record, in_log, in_snapshot) in [
        (1, Record::Job(Box::new(job.clone())), format!("04 {JOB}"), format!("01 {JOB}")),
        (2, Record::JobKey(lock(), key().name), "06 056e7300c3a9 026162".to_owned(), format!("01 {JOB} 01 01026162")),
        (3, Record::ForgetJob(lock()), "05 056e7300c3a9".to_owned(), String::new()),
        (4, Record::EndTime(WallTime(11)), "08 0b".to_owned(), String::new()),
        (5, Record::BrokenBy(key().name), "09 026162".to_owned(), String::new()),
        (
            6,
            Record::EndedBy(RequestId::parse(&"r".repeat(16)).unwrap()),
            format!("0a 10{}", "72".repeat(16)),
            String::new(),
        ),
        (
            7,
            Record::NotedJob(Box::new((job.clone(), notes.clone()))),
            format!("07 {JOB} {NOTES}"),
            format!("01 {JOB} 01 00 01 {NOTES}"),
        ),
        (
            8,
            Record::ExtendedJob(Box::new((job, notes, vec![JobExtra::Span(span)]))),
            format!("0b {JOB} {NOTES} {EXTRAS}"),
            format!("01 {JOB} 01 00 01 {NOTES} 01 {EXTRAS}"),
        ),
    ] {
        let batch = Batch { term: 3, time: LeaseTime(0x0102), records: vec![record] };
        check_since(if index < 8 { Level::THREE } else { Level::FOUR }, &batch, &in_log);

        table.apply(index, 3, batch);
        let mut behind = Vec::new();
        table.jobs().encode_onto(&mut behind);
        assert_eq!(behind, unhex(&in_snapshot));
        assert_eq!(Jobs::decode_behind(&behind), Ok(((), table.jobs().clone())));
    }
}

#[test]
fn the_notes_on_a_lock_lie_in_these_bytes() {
    use lockstead_core::notes::{LockNotes, LockPause, Sequenced};
    let pause = Pause { reason: BreakReason::parse("r").unwrap(), at: WallTime(7), by: Some(key().name) };
    let labels = Metadata::parse(vec![("k".to_owned(), "v".to_owned())]).unwrap();
    let last = Sequenced { number: 9, fence: Fence(10), at: WallTime(11), key: Some(key().name), labels };
    let earlier = Some(Sequenced { number: 1, key: None, labels: Metadata::default(), ..last.clone() });
    let notes = LockNotes { pause: Some(LockPause { pause, until: Some(WallTime(8)) }), sequence: Some(last), earlier };
    let stored = "056e7300c3a9 03 00 0172 07 01026162 0108 01 09 0a 0b 01026162 01016b0176 02 01 0a 0b 00 00";
    let mut table = Table::default();
    for (index, notes, in_log, in_snapshot) in [
        (1, notes, stored, format!("00 00 00 00 01 {stored}")),
        (2, LockNotes::default(), "056e7300c3a9 00", String::new()),
    ] {
        let batch = Batch { term: 3, time: LeaseTime(0x0102), records: vec![Record::Notes(lock(), Box::new(notes))] };
        check_since(Level::FOUR, &batch, &format!("0e {in_log}"));
        table.apply(index, 3, batch);
        let mut behind = Vec::new();
        table.residue().encode_records_onto(&mut behind);
        assert_eq!(behind, unhex(&in_snapshot));
        let decoded = lockstead_core::Residue::decode_records_behind(&behind);
        assert_eq!(decoded, Ok(((), Jobs::default(), table.notes().clone())));
    }
}

#[test]
fn a_renewal_lies_in_these_bytes() {
    let records = vec![Record::Renew { fence: Fence(300), ttl: Ttl::DEFAULT, deadline: LeaseTime(70_000) }];
    let batch = Batch { term: 3, time: LeaseTime(0x0102), records };
    check_since(Level::FOUR, &batch, "0c fb2c01 fb3075 fc70110100");
}

#[test]
fn a_wait_and_a_result_lie_in_these_bytes() {
    let extras = vec![DropExtra::Result(RunResult::FailedAs(Failure::Exit(3)))];
    let drop = Record::ExtendedDrop { lock: lock(), fence: Fence(1), reason: DropReason::Released, extras };
    let waited = HOLD.replace("00 01 fb3075", "00 03 01 00 01 00 fb2c01 fb3075");
    for (record, bytes) in [
        (Record::Hold(Hold { waited_ms: 300, ..hold() }), format!("00 {waited}")),
        (drop, "0d 056e7300c3a9 01 00 01 00 02 00 03".to_owned()),
    ] {
        let batch = Batch { term: 3, time: LeaseTime(0x0102), records: vec![record] };
        check_since(Level::FOUR, &batch, &bytes);
    }
}

fn hold_with_steps(steps: Steps) -> Hold {
    Hold { cooldown: None, steps: Some(Box::new(steps)), ..hold() }
}

fn two_steps() -> Steps {
    let step = |id, deadline| RunningStep { id: StepId(Token([id; 16])), deadline: LeaseTime(deadline) };
    Steps { running: vec![step(0xe1, 70_000), step(0xe2, 9)], is_released: false }
}

#[test]
fn the_steps_of_a_hold_lie_in_these_bytes() {
    let running = format!("02 {} fc70110100 {} 09", "e1".repeat(16), "e2".repeat(16));
    for (waited_ms, is_released, extras) in [
        (0, false, format!("01 01 {running} 00")),
        (0, true, format!("01 01 {running} 01")),
        (300, false, format!("02 00 fb2c01 01 {running} 00")),
        (300, true, format!("02 00 fb2c01 01 {running} 01")),
    ] {
        let hold = Hold { waited_ms, ..hold_with_steps(Steps { is_released, ..two_steps() }) };
        let stored = HOLD.replace("00 01 fb3075", &format!("00 03 01 00 {extras} fb3075")).replace("0101026e6f", "00");
        let records = vec![Record::Hold(hold.clone()), Record::Restate(Live::Hold(hold))];
        let batch = Batch { term: 3, time: LeaseTime(0x0102), records };
        let bytes = unhex(&format!("06 {} 00 {stored} 02 00 {stored}", &HEADER[2..]));
        assert_eq!(hex(&batch.encode()), hex(&bytes));
        assert_eq!(Batch::decode(&bytes), Ok(batch));
    }
}

#[test]
fn the_use_number_of_a_hold_lies_in_these_bytes() {
    for (waited_ms, extras) in [(0, "01 02 07"), (300, "02 00 fb2c01 02 07")] {
        let hold = Hold { waited_ms, use_number: 7, ..hold() };
        let stored = HOLD.replace("00 01 fb3075", &format!("00 03 01 00 {extras} fb3075"));
        let records = vec![Record::Hold(hold.clone()), Record::Restate(Live::Hold(hold))];
        let batch = Batch { term: 3, time: LeaseTime(0x0102), records };
        let bytes = unhex(&format!("06 {} 00 {stored} 02 00 {stored}", &HEADER[2..]));
        assert_eq!(hex(&batch.encode()), hex(&bytes));
        assert_eq!(Batch::decode(&bytes), Ok(batch));
    }
}

#[test]
#[should_panic(expected = "a record needs a higher level than its batch")]
fn a_batch_below_the_floor_takes_no_record() {
    BatchEncoder::at_level(Level(Level::FLOOR.0 - 1), 3, LeaseTime(0)).push(&Record::Hold(hold()));
}

#[test]
fn the_encoder_knows_its_size_at_each_step() {
    let mut encoder = BatchEncoder::at_level(Level::FLOOR, 3, LeaseTime(0x0102));
    assert_eq!((encoder.records(), encoder.len_bytes()), (0, BATCH_HEADER_BYTES));
    for (position, record) in batch().records.iter().enumerate() {
        encoder.push(record);
        assert_eq!(encoder.records(), position + 1);
    }
    assert_eq!(encoder.len_bytes(), golden().len() / 2);
    assert_eq!(hex(&encoder.into_bytes())[2..], golden()[2..]);
}

#[test]
fn a_tick_is_a_batch_without_records() {
    let tick = Batch { term: u64::MAX, time: LeaseTime(u64::MAX), records: vec![] };
    assert_eq!(hex(&tick.encode()), format!("{:02x}{}", Level::FLOOR.0, "ff".repeat(16)));
    assert_eq!(Batch::decode(&tick.encode()), Ok(tick));
}

#[test]
fn bytes_that_are_no_whole_batch_are_refused() {
    let bytes = batch().encode();
    assert_eq!(Batch::decode(&[]), Err(BatchError::Short(0)));
    assert_eq!(Batch::decode(&bytes[..16]), Err(BatchError::Short(16)));
    let newer = [&[Level::NEWEST.0 + 1], &bytes[1..]].concat();
    assert_eq!(Batch::decode(&newer), Err(BatchError::Version(newer[0])));
    let boundaries = {
        let mut encoder = BatchEncoder::at_level(Level::FLOOR, 3, LeaseTime(0));
        batch().records.iter().fold(vec![BATCH_HEADER_BYTES], |mut ends, record| {
            encoder.push(record);
            ends.push(encoder.len_bytes());
            ends
        })
    };
    for cut in BATCH_HEADER_BYTES..bytes.len() {
        let whole_records = boundaries.iter().filter(|end| **end <= cut).count() - 1;
        match Batch::decode(&bytes[..cut]) {
            Ok(_) => assert!(boundaries.contains(&cut), "cut at {cut}"),
            Err(BatchError::Record { position, .. }) => assert_eq!(position, whole_records, "cut at {cut}"),
            Err(other) => panic!("cut at {cut}: {other}"),
        }
    }
    let trailing = [&bytes[..], &[9]].concat();
    assert!(matches!(Batch::decode(&trailing), Err(BatchError::Record { position: 4, .. })));
}

#[test]
fn a_record_with_a_text_out_of_bounds_does_not_decode() {
    let bytes = unhex(&golden().replace("056e7300c3a9", "054e7300c3a9"));
    assert!(matches!(Batch::decode(&bytes), Err(BatchError::Record { position: 0, .. })), "namespace Ns");
}

#[test]
fn no_bytes_that_pass_for_a_batch_can_stop_a_node() {
    let renewal = Record::Renew { fence: hold().fence, ttl: Ttl::DEFAULT, deadline: LeaseTime(9) };
    let renewed = Batch { records: vec![Record::Hold(hold()), renewal, Record::Hold(hold())], ..batch() };
    let stepped = Batch { records: vec![Record::Hold(hold_with_steps(two_steps()))], ..batch() };
    mutations::check_mutations(&[unhex(&golden()), batch().encode(), renewed.encode(), stepped.encode()], |bytes| {
        let Ok(batch) = Batch::decode(&bytes) else { return };
        assert_eq!(Batch::decode(&batch.encode()).as_ref(), Ok(&batch));
        let mut table = Table::default();
        for index in 1..3 {
            table.apply(index, batch.term, batch.clone());
        }
        assert!(table.snapshot_index(2) <= 2 && table.expired(table.time()).count() <= table.live_records());
        assert_eq!(Table::from_residue(&table.residue()).residue(), table.residue());
    });
}
