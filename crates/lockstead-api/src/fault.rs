//! The faults that a check can find in the body of a request.

/// The reason why a check refuses a body. [`parse`](crate::parse) turns it into an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the message of each rule says what it is")]
pub enum Fault {
    /// This field has a value that it may never have.
    Field(&'static str),
    Conflict {
        field: &'static str,
        other: &'static str,
    },
    NamesTooLarge(&'static str),
    NoName,
    NoSchedule,
    NoScopes,
    LongWaitForNames,
    WaitInBatch,
    UnlessDoneOfSharedLock,
    ScheduleWithOtherTerms,
    SequenceOfManyNames,
    ExitCodeOfSuccess,
    ContinuedWithoutId,
    TtlWithoutStep,
    UseNumberWithoutRelease,
    SeveralStepChanges,
}
