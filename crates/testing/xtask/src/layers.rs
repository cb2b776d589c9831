//! The rules for which crate may depend on which, checked against direct and transitive
//! dependencies.
//!
//! Each violation is reported with its manifest and a suggested fix. Licenses, sources and banned
//! packages are configured in `deny.toml`, and `tidy` checks file contents.

mod check;
mod graph;

pub use check::check;
pub use graph::Graph;

/// The workspace crates in layer order. A crate may depend only on crates listed before it.
pub const ORDER: &[&str] = &[
    "mutants",
    "schedule",
    "pb",
    "domain",
    "wire",
    "triage",
    "rpc",
    "client",
    "runtime",
    "ports",
    "store",
    "raft",
    "conversation",
    "router",
    "channels",
    "api",
    "node",
    "rehearsal",
    "cli",
    "sim",
    "chaos",
    "fuzz",
    "xtask",
];

/// Restricts a crate to fewer workspace dependencies than the layer order allows.
pub struct AllowedImports {
    /// The restricted crate.
    pub name: &'static str,
    /// The workspace crates that it may depend on. Dev-dependencies are exempt.
    pub imports: &'static [&'static str],
    /// The rationale, shown in findings.
    pub reason: &'static str,
}

/// The crates whose dependencies are restricted beyond the layer order.
pub const ALLOWED_IMPORTS: &[AllowedImports] = &[
    AllowedImports {
        name: "client",
        imports: &["mutants", "pb", "rpc"],
        reason: "applications embed the SDK without the server",
    },
    AllowedImports {
        name: "domain",
        imports: &["mutants"],
        reason: "domain logic must not depend on encoding or I/O",
    },
    AllowedImports {
        name: "mutants",
        imports: &[],
        reason: "any crate that contains a mutant depends on it",
    },
    AllowedImports {
        name: "schedule",
        imports: &[],
        reason: "several crates use time zones and schedules, so it must stay a leaf crate",
    },
    AllowedImports {
        name: "triage",
        imports: &[],
        reason: "text classification must not depend on its callers",
    },
    AllowedImports {
        name: "xtask",
        imports: &[],
        reason: "the checks must build even when nothing else does",
    },
];

/// Forbids some crates from depending on certain packages, even transitively.
pub struct ForbiddenDeps {
    /// The crates that the rule applies to.
    pub crates: &'static [&'static str],
    /// The forbidden packages. `tonic*` matches every package with that prefix.
    pub forbidden: &'static [&'static str],
    /// The rationale, shown in findings.
    pub reason: &'static str,
}

/// The forbidden dependencies. Only normal dependencies are checked.
pub const FORBIDDEN_DEPS: &[ForbiddenDeps] = &[
    ForbiddenDeps {
        crates: &["pb"],
        forbidden: &["tonic*", "tokio*", "hyper*"],
        reason: "messages are plain data that tools must be able to read without a network stack",
    },
    ForbiddenDeps {
        crates: &["conversation", "router", "channels", "api"],
        forbidden: &["raft", "store", "openraft", "sled"],
        reason: "these crates use the traits in `ports`, so tests and the simulation can substitute implementations",
    },
];

/// The manifest sections that a rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sections {
    /// Every section, including dev-dependencies.
    All,
    /// Normal and build dependencies only.
    Product,
}

/// Allows only certain workspace crates to depend directly on an external package.
pub struct ConfinedPackage {
    /// The package. `openraft*` matches every package with that prefix.
    pub package: &'static str,
    /// The crates that may depend on it.
    pub allowed_in: &'static [&'static str],
    /// The manifest sections in which other crates must not list it.
    pub sections: Sections,
    /// The rationale, shown in findings.
    pub reason: &'static str,
}

/// The external packages that are confined to certain crates.
pub const CONFINED_PACKAGES: &[ConfinedPackage] = &[
    ConfinedPackage {
        package: "openraft*",
        allowed_in: &["raft"],
        sections: Sections::All,
        reason: "an openraft API change must affect only one crate",
    },
    ConfinedPackage {
        package: "sled",
        allowed_in: &["store"],
        sections: Sections::All,
        reason: "the archive index must be replaceable within one crate",
    },
    ConfinedPackage {
        package: "tonic*",
        allowed_in: &["rpc", "client", "raft", "api", "node", "cli", "sim", "fuzz"],
        sections: Sections::All,
        reason: "gRPC types must not leak past the transport layer",
    },
    ConfinedPackage {
        package: "rand*",
        allowed_in: &["runtime", "sim"],
        sections: Sections::All,
        reason: "each node has one seeded random generator, which `Env` provides",
    },
    ConfinedPackage {
        package: "turmoil*",
        allowed_in: &["sim"],
        sections: Sections::All,
        reason: "the simulation replaces what `Env` provides and never changes production code",
    },
    ConfinedPackage {
        package: "mad-turmoil",
        allowed_in: &["sim"],
        sections: Sections::All,
        reason: "it overrides the clock and randomness of the whole process",
    },
    ConfinedPackage {
        package: "anyhow",
        allowed_in: &["cli", "sim", "chaos", "xtask"],
        sections: Sections::Product,
        reason: "callers need typed errors in order to handle them",
    },
];

/// Restricts the transitive normal dependencies of a deterministic crate to an allowlist.
pub struct PureCrate {
    /// The deterministic crate.
    pub name: &'static str,
    /// Every package that it may depend on. None of them uses a clock, randomness, an async
    /// runtime, files or sockets.
    pub allowed: &'static [&'static str],
}

/// The crates that must be deterministic, because the same log must produce the same bytes on every
/// replica.
pub const PURE: &[PureCrate] = &[
    PureCrate {
        name: "domain",
        allowed: &["mutants", "thiserror", "thiserror-impl", "xxhash-rust"],
    },
    PureCrate {
        name: "wire",
        allowed: &[
            "arrayvec",
            "blake3",
            "bytes",
            "cfg-if",
            "constant_time_eq",
            "cpufeatures", // detects CPU instruction sets
            "domain",
            "equivalent",
            "hashbrown", // used by toml through indexmap, which keeps insertion order, so the hasher has no visible effect
            "indexmap",
            "libc", // used by cpufeatures only on ARM, where the kernel reports the instruction sets
            "memchr",
            "mutants", // compiles to constants outside the simulation
            "pb",
            "prost",
            "prost-derive",
            "serde",
            "serde_core",
            "serde_derive",
            "serde_spanned",
            "thiserror",
            "thiserror-impl",
            "toml",
            "toml_datetime", // parses dates but never reads the clock
            "toml_edit",
            "toml_parser",
            "toml_writer",
            "winnow",
            "xxhash-rust",
        ],
    },
];
