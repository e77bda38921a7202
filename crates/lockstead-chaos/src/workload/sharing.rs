//! The terms that sharers ask for: shared locks, semaphores, and several locks at once.
//!
//! Each generation of names has a theme, so that every kind of hold meets its own kind often, and the other kinds too.

use crate::dice::Dice;
use crate::history::Terms;

/// How the locks of one generation are asked for.
struct Theme {
    /// How many locks there are.
    locks: usize,
    /// How many of them one request names, as often as each number stands here.
    at_once: &'static [usize],
    /// Of 100 requests so many are exclusive, and so many shared. The others are for a semaphore.
    exclusive: u64,
    shared: u64,
}

const THEMES: [Theme; 4] = [
    // A semaphore.
    Theme { locks: 1, at_once: &[1], exclusive: 8, shared: 4 },
    // Sets that overlap, and single locks between them.
    Theme { locks: 5, at_once: &[1, 2, 2, 2, 3], exclusive: 90, shared: 5 },
    // Readers and writers.
    Theme { locks: 1, at_once: &[1], exclusive: 20, shared: 80 },
    // All of it together.
    Theme { locks: 4, at_once: &[1, 1, 2, 3, 4], exclusive: 20, shared: 30 },
];

/// The first lock and the terms of a request. The names of this generation's locks begin with `stem`.
pub(super) fn choose(dice: &mut Dice, stem: &str, generation: u64) -> (String, Terms) {
    let theme = &THEMES[usize::try_from(generation).unwrap_or_default() % THEMES.len()];
    let mut also: Vec<String> = (0..theme.locks).map(|number| format!("{stem}/{number}")).collect();
    dice.shuffle(&mut also);
    also.truncate(*dice.pick(theme.at_once));
    let (permits, limit) = match dice.below(100) {
        drawn if drawn < theme.exclusive => (1, Some(1)),
        drawn if drawn < theme.exclusive + theme.shared => (1, None),
        _ => (*dice.pick(&[1, 1, 1, 2]), Some(*dice.pick(&[2, 3, 3, 4, 5]))),
    };
    (also.remove(0), Terms { also, permits, limit })
}
