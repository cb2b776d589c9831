//! `antiphon cluster key`: replaces the cluster key.

use cluster_keys::v1 as api;

use crate::command::{Command, command, group, printed};

pub(crate) const COMMAND: Command =
    group("key").about("Rotate the cluster key.").subcommands(&[ROTATE]);

const ROTATE: Command = command("rotate", &printed::<api::RotateKeyRequest>(print_rotation)).about(
    "Replace the cluster key and the signing keys, and encrypt all secrets again.\n\n\
     All sessions, visitor tokens and join tokens become invalid. Remove a stolen node first.",
);

fn print_rotation(rotated: api::RotateKeyResponse) {
    outln!("cluster key {} is active", rotated.key_id);
    if !rotated.pending_nodes.is_empty() {
        let nodes = rotated.pending_nodes.join(", ");
        outln!("these nodes will fetch it when they return: {nodes}");
    }
    eprintln!("all sessions have ended; sign in again with antiphon login");
}
