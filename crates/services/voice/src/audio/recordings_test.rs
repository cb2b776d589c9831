//! Tests of recordings and voicemails, with fakes of Asterisk and of the other services.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kit::testing::MemoryTickets;
use kit::{
    Address, AnyJob as _, ChatReply, ChatRequest, DataSubject, Embeddings, Entity as _, Files,
    Models, PersonalData as _, SpokenSegment, TicketSummary, Transaction, Transcription,
};
use parking_lot::Mutex;
use ports::requests::errors::{not_found, quorum_lost};
use ports::requests::methods::Handlers;
use proto_api::v1::{Attachment, OpenRequest, OpenResponse, Refusal};
use service_testkit::{TestNode, deref_to_node, provide};

use crate::audio;
use crate::audio::recordings::{Recorder, RecordingSource};
use crate::notes::CallRecords;
use crate::stored::{Call, Recording, Stage};

const CONVERSATION: &str = "c1-1";

#[derive(Default)]
struct State {
    on_asterisk: BTreeMap<String, Bytes>,
    is_asterisk_down: bool,
    is_model_down: bool,
    stored: Option<Bytes>,
    opened: Vec<OpenRequest>,
}

#[derive(Default)]
struct World(Mutex<State>);

#[async_trait::async_trait]
impl RecordingSource for World {
    async fn fetch(&self, _: &str, name: &str) -> Result<Bytes, Refusal> {
        let state = self.0.lock();
        let file = state.on_asterisk.get(name).cloned().unwrap_or_default();
        if state.is_asterisk_down { Err(quorum_lost()) } else { Ok(file) }
    }

    async fn delete(&self, _: Option<&str>, name: &str) -> Result<(), Refusal> {
        self.0.lock().on_asterisk.remove(name);
        Ok(())
    }
}

#[async_trait::async_trait]
impl Files for World {
    fn size_bytes_max(&self) -> u64 {
        0
    }

    async fn put(&self, _: &Address, name: &str, bytes: Bytes) -> Result<Attachment, Refusal> {
        self.0.lock().stored = Some(bytes);
        Ok(Attachment { id: name.to_owned(), ..Attachment::default() })
    }

    async fn put_mail(&self, _: &Address, name: &str, _: Bytes) -> Result<Attachment, Refusal> {
        Err(not_found("file", name))
    }

    async fn get(&self, _: &Address, _: &str) -> Result<(Attachment, Bytes), Refusal> {
        Ok((Attachment::default(), self.0.lock().stored.clone().unwrap()))
    }

    fn url(&self, _: &Address, id: &str, _: u64) -> Result<String, Refusal> {
        Ok(id.to_owned())
    }
}

/// Hears a file's first sample, after as many milliseconds.
#[async_trait::async_trait]
impl Models for World {
    async fn chat(&self, _: &ChatRequest) -> Result<ChatReply, Refusal> {
        Err(quorum_lost())
    }

    fn embedding_model(&self, _: Option<&str>) -> Option<String> {
        None
    }

    async fn embed(
        &self,
        _: Option<&str>,
        _: &[String],
        _: Duration,
    ) -> Result<Embeddings, Refusal> {
        Err(quorum_lost())
    }

    fn can_transcribe(&self, _: &str) -> bool {
        true
    }

    async fn transcribe(
        &self,
        _: &str,
        wav: Bytes,
        _: &str,
        _: Duration,
    ) -> Result<Transcription, Refusal> {
        if self.0.lock().is_model_down {
            return Err(quorum_lost());
        }
        let level = audio::decode(&wav)[0][0].unsigned_abs();
        let segment = SpokenSegment { start_ms: level.into(), text: level.to_string() };
        Ok(Transcription { text: level.to_string(), segments: vec![segment] })
    }
}

fn declare_engine(handlers: &mut Handlers<Arc<World>>) {
    handlers.add::<OpenRequest>(|world, request, _| {
        world.0.lock().opened.push(request.clone());
        let conversation_id = CONVERSATION.to_owned();
        Box::pin(std::future::ready(Ok(OpenResponse { conversation_id, ..Default::default() })))
    });
}

struct Fixture {
    node: TestNode,
    world: Arc<World>,
    tickets: Arc<MemoryTickets>,
    recorder: Recorder,
    call: Call,
}

deref_to_node!(Fixture);

impl Fixture {
    /// Stores a call that has ended, with two seconds at each level. One level is a voicemail.
    async fn start(levels: &[i16]) -> Self {
        let mut node = TestNode::default();
        let world = Arc::new(World::default());
        let tickets = Arc::new(MemoryTickets::default());
        let conversation_ids = vec![CONVERSATION.to_owned()];
        let ticket = TicketSummary { conversation_ids, ..TicketSummary::default() };
        tickets.0.lock().tickets.insert("T1-1".to_owned(), ticket);
        provide!(node, tickets, [tickets]);
        provide!(node, world, [files, models]);
        for (name, level) in ["in", "out"].into_iter().zip(levels) {
            let wav = audio::encode(&[vec![*level; 16_000]]).unwrap();
            world.0.lock().on_asterisk.insert(name.to_owned(), wav.into());
        }
        let is_voicemail = levels.len() == 1;
        let call = Call {
            id: "c1-call".to_owned(),
            account: "line".to_owned(),
            customer: "+442079460123".to_owned(),
            stage: Stage::Ended.into(),
            target: "sales".to_owned(),
            conversation_id: if is_voicemail { "" } else { CONVERSATION }.to_owned(),
            ..Call::default()
        };
        let mut writes = Transaction::default();
        writes.put(&call).put(&Recording {
            id: "part".to_owned(),
            call_id: call.id.clone(),
            customer_name: "in".to_owned(),
            agent_name: if is_voicemail { "" } else { "out" }.to_owned(),
            started_wall_ms: node.context.now_ms(),
            ended_wall_ms: node.context.now_ms() + 60_000,
            ..Recording::default()
        });
        node.context.store.commit(1, writes).await.unwrap();
        node.serve_engine(&[declare_engine], world.clone());
        let recorder = Recorder::new(&node.context, world.clone());
        Self { node, world, tickets, recorder, call }
    }

    /// Fires the timer up to ten times, and returns true if the recording is done.
    async fn run(&self) -> bool {
        for _ in 0..10 {
            let query = records::Query::Get(records::Key::new(Recording::KIND, "part"));
            let found = self.context.store.query(1, query, None).await.unwrap();
            let Some(due) = found.records.first() else {
                return true;
            };
            self.recorder.fire(&self.context.store, 1, due).await.unwrap();
        }
        false
    }

    fn notes(&self) -> Vec<String> {
        self.tickets.0.lock().comments.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn recording_is_kept_while_its_transcription_fails() {
    let fixture = Fixture::start(&[2_000, 1_000]).await;
    fixture.world.0.lock().is_model_down = true;
    assert!(!fixture.run().await);
    assert_eq!(fixture.notes(), ["Call recording"]);
    assert!(fixture.world.0.lock().on_asterisk.is_empty());
    fixture.world.0.lock().is_model_down = false;
    assert!(fixture.run().await);
    let transcript = "Automatic transcript\n\n[0:01] Agent: 1000\n\n[0:02] Customer: 2000";
    assert_eq!(fixture.notes(), ["Call recording", transcript]);
}

#[tokio::test(start_paused = true)]
async fn voicemail_opens_a_request_unless_it_is_silent() {
    for (level, requests) in [(1_000, 1), (0, 0)] {
        let fixture = Fixture::start(&[level]).await;
        assert!(fixture.run().await);
        let state = fixture.world.0.lock();
        assert_eq!((state.opened.len(), state.on_asterisk.len()), (requests, 0));
        for opened in &state.opened {
            assert_eq!(opened.text, "Voicemail from +442079460123");
            assert_eq!((&*opened.queue, opened.attachments.len()), ("sales", 1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn voicemail_opens_its_request_while_asterisk_is_down() {
    let fixture = Fixture::start(&[1_000]).await;
    fixture.world.0.lock().is_asterisk_down = true;
    assert!(!fixture.run().await);
    assert!(fixture.world.0.lock().opened[0].text.ends_with("(the audio is not here yet)"));
    fixture.world.0.lock().is_asterisk_down = false;
    assert!(fixture.run().await);
    assert_eq!(fixture.notes()[0], "The audio of the voicemail");
    assert_eq!(fixture.world.0.lock().opened.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn erasure_deletes_the_call_and_the_audio_on_asterisk() {
    let fixture = Fixture::start(&[1_000]).await;
    let calls = CallRecords(fixture.context.clone());
    let subject = DataSubject { identity: fixture.call.identity(), ..DataSubject::default() };
    assert_eq!(calls.export(&subject).await.unwrap().len(), 1);
    calls.erase(&subject).await.unwrap();
    assert!(calls.export(&subject).await.unwrap().is_empty());
    assert!(fixture.run().await);
    let state = fixture.world.0.lock();
    assert!(state.on_asterisk.is_empty() && state.stored.is_none() && state.opened.is_empty());
}
