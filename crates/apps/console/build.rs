//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    // A release build embeds the pages, so it must notice new files.
    if !cfg!(debug_assertions) {
        println!("cargo::rerun-if-changed=ui");
    }
    proto_build::public_package("antiphon.console.v1", &[]).map(drop)
}
