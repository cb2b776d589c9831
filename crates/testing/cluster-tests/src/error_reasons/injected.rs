//! Refusals that normally require a long-running cluster, several cells or a bug. The same state is
//! injected into every replica, and the real state machine responds.

use acd::{InjectedState, arm_defects};
use proto_api::v1::{ErrorReason as R, OpenRequest, OpenResponse, SendRequest};
use server::dev::DevCluster;
use tonic::{Response, Status};

use super::{ObservedReasons, formed};
use crate::faults::divergence::cell;
use crate::stubs::{Stubs, opening};

pub(super) async fn trigger_reasons() -> ObservedReasons {
    arm_defects();
    let (env, dev) = formed(68).await;
    let mut observed = ObservedReasons::default();
    let mut node = Stubs::at(&env, &dev.nodes()[0]).await;
    let id = node.open_conversation("ann").await;
    let triggers_defect = SendRequest {
        conversation_id: id.clone(),
        request_id: node.id(),
        text: "\u{2620} decide".to_owned(),
        ..SendRequest::default()
    };
    let metadata =
        observed.expect_refusal(R::StateMachineFault, node.customers.send(triggers_defect).await);
    assert_eq!(metadata["conversation"], id);

    inject(&dev, InjectedState::NoBuckets);
    observed.expect_refusal(R::MigrationInProgress, open(&mut node).await);
    inject(&dev, InjectedState::NoRoutingConfig);
    let metadata = observed.expect_refusal(R::RoutingConfigBehind, open(&mut node).await);
    assert_eq!(metadata["version"], "0");
    inject(&dev, InjectedState::Full);
    let metadata = observed.expect_refusal(R::CellFull, open(&mut node).await);
    assert_eq!(metadata["limit"], "2000000");
    dev.shutdown().await;
    observed
}

fn inject(dev: &DevCluster, injected: InjectedState) {
    for at in 0..3 {
        cell(dev, at).view.inject_state(injected);
    }
}

async fn open(node: &mut Stubs) -> Result<Response<OpenResponse>, Status> {
    let request = OpenRequest { request_id: node.id(), ..opening("bob") };
    node.customers.open(request).await
}
