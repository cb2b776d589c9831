//! Tests of polling after a restore whose cells were captured at different times.

use channel_adapter::Event;
use kit::{Era, HOUR_MS};

use crate::fixture_test::{Fixture, MAIL, SALES, mail, wait};
use crate::inbound::mail_test::with_token;
use crate::tokens::reply_token;

const ANN: &str = "ann@example.com";

#[tokio::test(start_paused = true)]
async fn mail_that_arrived_between_the_captures_of_two_cells_is_polled_again() {
    for is_lost in [false, true] {
        let node = Fixture::start().await;
        node.call(node.setting(SALES, &[])).await.unwrap();
        node.receive(MAIL, mail(ANN, "Parcel", "where?")).await;
        node.receive(SALES, mail("bob@example.com", "Offer", "long before")).await;
        node.pass(HOUR_MS).await;

        // The ticket is in cell 2. The second mailbox has its cursor and its markers in cell 1.
        let started_ms = node.context.now_ms();
        let captured = node.world.group(2).capture();
        let token = reply_token(&node.context, "T2-1");
        node.receive(SALES, with_token(ANN, &token, "any news?")).await;
        wait(2).await;
        assert_eq!(node.texts("c2-1").len(), 2);

        if is_lost {
            node.world.group(2).roll_back(captured);
        }
        for group in 0..3 {
            node.world
                .group(group)
                .begin_era(Era::above(node.context.now_ms() * 1_000), started_ms);
        }
        // This would open a conversation if the cursor went back further than it must.
        let unread = Event::Message(mail("eve@example.com", "Offer", "skipped"));
        node.world.provider(SALES, |provider| provider.inbox[0] = unread);
        // A change of the settings restarts the polls, as the start of a node does.
        node.configure(SALES, |settings| settings.hotline.clear()).await;
        wait(2).await;
        // The fake engine is not restored, so it keeps the first delivery.
        assert_eq!(node.texts("c2-1").len(), 2 + usize::from(is_lost));
        assert_eq!(node.world.conversations.lock().len(), 2);
    }
}
