//! The two sets of certificate rules under which blocks have been committed (`docs/spec/rules.md` §8.7).
//!
//! | input | must be valid in |
//! |---|---|
//! | a committed block or a BFT proposal | either dialect |
//! | the creator of a request | Fabric's dialect |
//! | the changes and signers of a config update | both dialects |

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Fabric,
    /// Other rules under which stored blocks were committed. They differ from Fabric's on rare inputs.
    Legacy,
}

impl Dialect {
    pub const ALL: [Self; 2] = [Self::Fabric, Self::Legacy];

    /// Succeeds if `check` succeeds in either dialect.
    pub(crate) fn either<T, E>(check: impl Fn(Self) -> Result<T, E>) -> Result<T, E> {
        check(Self::Fabric).or_else(|_| check(Self::Legacy))
    }

    /// Returns the dialect that fails `check` and its error, if the other dialect passes.
    pub fn dissent<T, E>(check: impl Fn(Self) -> Result<T, E>) -> Option<(Self, E)> {
        match Self::ALL.map(check) {
            [Err(error), Ok(_)] => Some((Self::Fabric, error)),
            [Ok(_), Err(error)] => Some((Self::Legacy, error)),
            _ => None,
        }
    }

    /// Names the dialect in a refusal.
    pub fn nodes(self) -> &'static str {
        match self {
            Self::Fabric => "Fabric peers and orderers",
            Self::Legacy => "Ordain's legacy certificate rules",
        }
    }
}
