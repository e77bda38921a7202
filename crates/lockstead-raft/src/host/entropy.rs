//! Random numbers, for lock tokens and ids.

use lockstead_core::Token;

/// A source of random bytes.
pub trait Entropy: Send + Sync {
    /// Overwrites all these bytes.
    fn fill(&self, bytes: &mut [u8]);

    /// Draws 16 bytes as a number.
    fn u128(&self) -> u128 {
        let mut bytes = [0; 16];
        self.fill(&mut bytes);
        u128::from_be_bytes(bytes)
    }

    /// Draws 8 bytes as a number.
    fn u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        u64::from_be_bytes(bytes)
    }
}

/// The kernel's random source, whose bytes nobody can guess.
pub(super) struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        getrandom::fill(bytes).expect("the kernel's random source works: without it no token is secret");
    }
}

/// A supply of new lock tokens. It draws many at once, to save system calls.
#[derive(Default)]
pub(crate) struct Tokens(Vec<[u8; 16]>);

impl Tokens {
    pub(crate) fn take(&mut self, entropy: &dyn Entropy) -> Token {
        loop {
            if let Some(bytes) = self.0.pop() {
                return Token(bytes);
            }
            self.0.resize(64, [0; 16]);
            entropy.fill(self.0.as_flattened_mut());
        }
    }
}
