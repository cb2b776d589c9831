//! Tests of surveys and late notes in a running cluster.

use std::time::Duration;

use client::Client;
use client::api::{BargeRequest, CloseRequest, GetConversationRequest};
use contact::surveys::v1::{
    AnswerSurveyRequest, GetSurveyRequest, ListSurveysRequest, SurveyAnswers,
};
use reports::wallboard::v1::{GetWallboardRequest, NamedFigures};
use tickets::desk::v1::{AddLateNoteRequest, GetAnnotationsRequest, TagConversationRequest};
use tickets::v1::{
    CreateTicketRequest, GetTicketRequest, ListTicketsRequest, NewComment, TicketChanges,
    TicketSource, TicketStatus, UpdateTicketRequest,
};
use tokio::time::{sleep, timeout};

use crate::engine::conversations::{
    WAIT, addresses_leader_last, client_of, env_with_running_clock, formed, open_conversation,
};
use crate::help_desk::channel_failover::until;

async fn ended_conversation(client: &Client) -> String {
    let conversation_id = open_conversation(client).await;
    let reply = BargeRequest {
        conversation_id: conversation_id.clone(),
        text: "Here is your answer.".to_owned(),
        ..BargeRequest::default()
    };
    client.call(reply).await.unwrap();
    let close =
        CloseRequest { conversation_id: conversation_id.clone(), ..CloseRequest::default() };
    client.customer().close(close).await.unwrap();
    conversation_id
}

async fn answer(client: &Client, id: &str, score: u32, comment: &str) {
    let request = AnswerSurveyRequest {
        request_id: String::new(),
        survey_id: id.to_owned(),
        answers: Some(SurveyAnswers {
            score,
            comment: comment.to_owned(),
            ..SurveyAnswers::default()
        }),
    };
    client.call(request).await.unwrap();
}

/// Asserts that the wallboard counts exactly one score, in the total, in a site and in a queue.
async fn assert_only_score_on_wallboard(client: &Client, score: u32) {
    let rated = async || {
        let board = client.call(GetWallboardRequest {}).await.ok()?;
        (board.total?.ratings > 0).then_some(board)
    };
    let board = until("the score reaches the wallboard", rated).await;
    let total = board.total.unwrap();
    let csat = if score >= 4 { 10_000 } else { 0 };
    assert_eq!((total.ratings, total.csat_basis_points), (1, Some(csat)));
    let ratings = |row: &NamedFigures| row.figures.unwrap().ratings;
    for rows in [board.sites, board.queues] {
        assert_eq!(rows.iter().map(ratings).sum::<u64>(), 1, "{rows:?}");
    }
}

/// Waits until the only survey has a follow-up ticket that contains `text`, and returns its ID.
async fn follow_up_with(client: &Client, text: &str) -> String {
    loop {
        let listed = client.call(ListSurveysRequest::default()).await.unwrap();
        let mut ids = listed.surveys.into_iter().map(|it| it.follow_up_ticket_id);
        if let Some(ticket_id) = ids.find(|id| !id.is_empty()) {
            let get =
                GetTicketRequest { ticket_id: ticket_id.clone(), ..GetTicketRequest::default() };
            if format!("{:?}", client.call(get).await.unwrap()).contains(text) {
                return ticket_id;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn bad_score_has_one_follow_up_with_the_late_comment_after_the_leader_stops() {
    let (env, _) = env_with_running_clock(401);
    let dev = formed(&env, false).await;
    let (addresses, leader) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &addresses[..2]);
    let id = ended_conversation(&client).await;
    answer(&client, &id, 1, "").await;
    dev.nodes()[leader].kill().await;
    answer(&client, &id, 0, "Still no refund").await;
    let found = timeout(WAIT, follow_up_with(&client, "Still no refund"));
    let ticket_id = found.await.expect("the comment reaches the follow-up");

    let tickets = client.call(ListTicketsRequest::default());
    let mut tickets = tickets.await.unwrap().tickets;
    tickets.retain(|ticket| ticket.source() == TicketSource::Survey);
    assert_eq!((tickets.len(), &tickets[0].ticket_id), (1, &ticket_id));
    let get = GetConversationRequest { conversation_id: id };
    let found = client.call(get).await.unwrap().conversation.unwrap();
    assert_eq!(found.score, 1);
    assert_only_score_on_wallboard(&client, 1).await;
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn answered_ticket_has_a_survey_in_its_customers_language() {
    let (env, _) = env_with_running_clock(403);
    let dev = formed(&env, false).await;
    let client = client_of(&env, &dev.api_addresses());
    let create = CreateTicketRequest {
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        customer_name: "Ann".to_owned(),
        language: "de".to_owned(),
        subject: "Refund".to_owned(),
        ..CreateTicketRequest::default()
    };
    let ticket = client.call(create).await.unwrap().ticket.unwrap();
    let resolve = UpdateTicketRequest {
        ticket_id: ticket.ticket_id.clone(),
        revision: ticket.revision,
        changes: Some(TicketChanges {
            status: TicketStatus::Resolved.into(),
            ..TicketChanges::default()
        }),
        comment: Some(NewComment {
            text: "It is paid.".to_owned(),
            public: true,
            ..NewComment::default()
        }),
        ..UpdateTicketRequest::default()
    };
    client.call(resolve).await.unwrap();
    let get = GetSurveyRequest { survey_id: ticket.ticket_id };
    let opened = async {
        while client.call(get.clone()).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(WAIT, opened).await.expect("the survey opens");
    answer(&client, &get.survey_id, 5, "").await;
    let listed = client.call(ListSurveysRequest::default()).await.unwrap();
    let survey = &listed.surveys[0];
    assert!(survey.about_ticket);
    assert_eq!((&*survey.customer_name, &*survey.language), ("Ann", "de"));
    assert_only_score_on_wallboard(&client, 5).await;
    dev.shutdown().await;
}

/// Asserts that an archived conversation takes a score, a tag and a note. Archiving takes ten minutes
/// of virtual time, so this is a step of a test in `archiving`.
pub(crate) async fn assert_accepts_late_additions(client: &Client, id: &str) {
    let conversation_id = id.to_owned();
    answer(client, id, 2, "Too slow").await;
    let found = timeout(Duration::from_secs(5), follow_up_with(client, "Too slow"));
    found.await.expect("the follow-up is created within 5 s");
    assert_only_score_on_wallboard(client, 2).await;
    let tag = TagConversationRequest {
        conversation_id: conversation_id.clone(),
        add: vec!["refund".to_owned()],
        ..TagConversationRequest::default()
    };
    client.call(tag).await.unwrap();
    let note = AddLateNoteRequest {
        conversation_id: conversation_id.clone(),
        text: "Called back.".to_owned(),
        ..AddLateNoteRequest::default()
    };
    client.call(note).await.unwrap();
    let read = client.call(GetAnnotationsRequest { conversation_id });
    let read = read.await.unwrap();
    assert_eq!(read.tags, ["refund"]);
    assert_eq!(read.late_notes[0].text, "Called back.");
}
