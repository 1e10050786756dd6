//! Tests recovery after a killed process or a machine failure, and the detection of corruption that a crash cannot
//! explain.

use super::*;

#[test]
fn an_intent_without_a_completion_is_open_after_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    assert_eq!(journal.recover().previous_run, PreviousRun::Unknown);
    let one = journal.record_intent(intent(1)).unwrap();
    let two = journal.record_intent(intent(2)).unwrap();
    one.settle(&settled(10)).unwrap();
    killed(journal, vec![two]);
    let again = open(dir.path());
    assert_eq!(left(&again), [intent(2)]);
    assert_eq!(again.recover().previous_run, PreviousRun::SameBoot);
    drop(again);
    let rebooted = Journal::open(dir.path(), &options("another boot")).unwrap();
    assert_eq!(rebooted.recover().previous_run, PreviousRun::OtherBoot);
    assert!(!rebooted.recover().open[0].same_boot);
}

#[test]
fn a_dropped_attempt_is_marked_interrupted_and_charged_in_full() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    drop(journal.record_intent(intent(1)).unwrap());
    let mut ends = Vec::new();
    journal.for_each_call(Incarnation(4), |intent, settled| ends.push((intent.clone(), settled.cloned()))).unwrap();
    let [(begun, None), (of, Some(end))] = &ends[..] else { panic!("{ends:?}") };
    assert_eq!(begun, of);
    assert_eq!((of, end.status, end.charged_tokens), (&intent(1), Status::Cut, 1_001));
    journal.for_each_call(Incarnation(5), |_, _| panic!("of another life")).unwrap();
    drop(journal);
    assert!(left(&open(dir.path())).is_empty());
}

#[test]
fn a_written_off_attempt_is_not_reopened() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    let calls = (1..=2).map(|n| journal.record_intent(intent(n)).unwrap()).collect();
    killed(journal, calls);
    let journal = open(dir.path());
    journal.write_off(&intent(1), None).unwrap();
    journal.write_off(&intent(1), None).unwrap();
    assert_eq!(left(&journal), [intent(2)]);
    drop(journal);
    let journal = open(dir.path());
    assert_eq!(left(&journal), [intent(2)]);
    let mut ends = 0;
    journal.for_each_call(Incarnation(4), |_, settled| ends += u32::from(settled.is_some())).unwrap();
    assert_eq!(ends, 1);
}

#[test]
fn the_last_record_can_be_truncated_at_any_byte() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    let mut calls: Vec<_> = (1..=2).map(|n| journal.record_intent(intent(n)).unwrap()).collect();
    let whole = journal.writer().end_position().offset;
    calls.pop().unwrap().settle(&settled(5)).unwrap();
    let all = journal.writer().end_position().offset;
    killed(journal, calls);
    for boot in ["boot", "another boot"] {
        for end in whole..=all {
            let dir = copy(dir.path());
            fs::OpenOptions::new().write(true).open(last_segment(dir.path())).unwrap().set_len(end).unwrap();
            let expected = if end == all { vec![intent(1)] } else { vec![intent(1), intent(2)] };
            for _ in 0..2 {
                let scan = journal_recovery::scan(dir.path(), boot, Position::default()).unwrap();
                let mut open: Vec<_> = scan.open.into_values().map(|(left, _)| left.intent).collect();
                open.sort_by_key(|intent| intent.call);
                assert_eq!(open, expected, "cut at {end}");
            }
            assert!(fs::metadata(last_segment(dir.path())).unwrap().len() >= whole);
        }
    }
}

#[test]
fn a_header_can_be_truncated_at_any_byte() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    let header = fs::metadata(last_segment(dir.path())).unwrap().len();
    for end in 0..header {
        let dir = copy(dir.path());
        fs::OpenOptions::new().write(true).open(last_segment(dir.path())).unwrap().set_len(end).unwrap();
        let journal = open(dir.path());
        killed(journal.clone(), vec![journal.record_intent(intent(1)).unwrap()]);
        drop(journal);
        assert_eq!(left(&open(dir.path())), [intent(1)]);
    }
}

#[test]
fn unsynced_garbage_is_truncated_after_a_power_failure() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    let call = journal.record_intent(intent(1)).unwrap();
    let whole = usize::try_from(journal.writer().end_position().offset).unwrap();
    let unsynced: Vec<_> = (2..5).map(|n| journal.record_intent(intent(n)).unwrap()).collect();
    killed(journal, unsynced.into_iter().chain([call]).collect());
    let bytes = fs::read(last_segment(dir.path())).unwrap();
    for spoil in [|byte: &mut u8| *byte = 0, |byte: &mut u8| *byte ^= 0x55] {
        let dir = copy(dir.path());
        let mut spoiled = bytes.clone();
        spoiled[whole..whole + 20].iter_mut().for_each(spoil);
        fs::write(last_segment(dir.path()), &spoiled).unwrap();
        let journal = Journal::open(dir.path(), &options("another boot")).unwrap();
        assert_eq!(left(&journal), [intent(1)]);
    }
}

#[test]
fn corruption_that_no_crash_explains_is_rejected_with_its_position() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    let start = usize::try_from(journal.writer().end_position().offset).unwrap();
    let calls = (1..=3).map(|n| journal.record_intent(intent(n)).unwrap()).collect();
    killed(journal, calls);
    let mut bytes = fs::read(last_segment(dir.path())).unwrap();
    bytes[start + 30] ^= 1;
    fs::write(last_segment(dir.path()), &bytes).unwrap();
    let error = Journal::open(dir.path(), &options("boot")).unwrap_err();
    assert!(error.to_string().contains(&format!("000000000001.journal is corrupt at byte {start}")), "{error}");
    assert_eq!(fs::read(last_segment(dir.path())).unwrap(), bytes);
}

#[test]
fn corruption_before_the_synced_offset_is_rejected_after_a_reboot_too() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    let start = usize::try_from(journal.writer().end_position().offset).unwrap();
    let mut calls = vec![journal.record_intent(intent(1)).unwrap()];
    while journal.writer().synced_len() != journal.writer().end_position().offset {
        std::thread::yield_now();
    }
    calls.push(journal.record_intent(intent(2)).unwrap());
    killed(journal, calls);
    let mut bytes = fs::read(last_segment(dir.path())).unwrap();
    bytes[start + 30] ^= 1;
    fs::write(last_segment(dir.path()), &bytes).unwrap();
    let error = Journal::open(dir.path(), &options("another boot")).unwrap_err();
    assert!(matches!(error, JournalError::Damaged { .. }), "{error}");
}

#[test]
fn a_corrupt_or_missing_middle_segment_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for n in 1..=3 {
        let journal = open(dir.path());
        killed(journal.clone(), vec![journal.record_intent(intent(n)).unwrap()]);
    }
    let middle = segment::path(dir.path(), 2);
    let bytes = fs::read(&middle).unwrap();
    fs::write(&middle, &bytes[..bytes.len() - 1]).unwrap();
    assert!(matches!(Journal::open(dir.path(), &options("x")), Err(JournalError::Damaged { .. })));
    fs::remove_file(&middle).unwrap();
    let error = Journal::open(dir.path(), &options("x")).unwrap_err();
    assert!(error.to_string().contains("missing"), "{error}");
}

#[test]
fn only_one_process_can_open_the_journal() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    assert!(matches!(Journal::open(dir.path(), &options("boot")), Err(JournalError::Busy(_))));
    drop(journal);
    open(dir.path());
}

#[test]
fn sixty_four_writers_lose_and_mix_up_no_records_across_many_segments() {
    let dir = tempfile::tempdir().unwrap();
    let small = JournalOptions { segment_bytes: 8 * 1024, ..options("boot") };
    let journal = Journal::open(dir.path(), &small).unwrap();
    std::thread::scope(|scope| {
        for writer in 0..64u8 {
            let journal = &journal;
            scope.spawn(move || {
                for number in 0..50u8 {
                    let mut of = intent(number);
                    of.call.request.0[0] = writer;
                    let call = journal.record_intent(of).unwrap();
                    match number % 10 {
                        0 => call.abandon(),
                        _ => call.settle(&settled(number.into())).unwrap(),
                    }
                }
            });
        }
    });
    killed(journal, Vec::new());
    let again = Journal::open(dir.path(), &small).unwrap();
    assert!(segment::list(dir.path()).unwrap().len() > 50);
    assert_eq!(left(&again).len(), 64 * 5);
    let mut ended = BTreeSet::new();
    again
        .for_each_call(Incarnation(4), |intent, settled| assert!(settled.is_none() || ended.insert(intent.call)))
        .unwrap();
    assert_eq!(ended.len(), 64 * 45);
}

#[test]
#[ignore = "benchmark"]
fn benchmark_writing_two_records_is_cheap() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    let start = base::clock::boot_us();
    for number in 0..2_000u32 {
        let mut of = intent(1);
        of.call.request.0[..4].copy_from_slice(&number.to_le_bytes());
        journal.record_intent(of).unwrap().settle(&settled(1)).unwrap();
    }
    let each_us = (base::clock::boot_us() - start) / 2_000;
    // An optimized build takes about 10 us. The bound only catches gross mistakes, such as a sync per record.
    assert!(each_us < 200, "{each_us} us for an intent and its end");
}
