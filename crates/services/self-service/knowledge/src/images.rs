//! Stores the images of articles, decides who may see them, and deletes unused ones.
//!
//! Invariant: saving a text rewrites the record of each of its images, and a deletion starts by
//! marking that record. An image is therefore never deleted while a text uses it.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use proto_api::v1::{ErrorReason, Refusal};
use records::Record;
use requests::errors::{RefusalExt as _, field_invalid, message_too_large, not_found, refusal};
use requests::limits;
use ring::digest;
use service_kit::token::{ScopedPurpose, TokenPurpose};
use service_kit::{
    AssetKind, CONTROL_GROUP, DAY_MS, Entity as _, HOUR_MS, ServiceContext, Stored, Timer,
    Transaction, hex,
};

use crate::markdown::{IMAGE_PATH, image_id};
use crate::stored::{Image, Text};
use crate::v1::{self, Markup, MarkupKind};
use crate::{Service, model, read};

/// An image must fit into one request.
pub const IMAGE_BYTES_MAX: usize = 1_000_000;
const _: () = assert!(IMAGE_BYTES_MAX < requests::limits::RECEIVE_BYTES_MAX);
pub(crate) const IMAGES_MAX: u64 = 20_000;
const CHECK_INTERVAL_MS: u64 = 7 * DAY_MS;
/// A signed path works until the end of the next period, so a browser can cache its image.
const SIGNATURE_PERIOD_MS: u64 = HOUR_MS;

fn signature_purpose(image_id: &str) -> ScopedPurpose<'_> {
    TokenPurpose::ArticleImage.within(image_id)
}

service_kit::entity!(|image| Image {
    kind: "article_image",
    id: image.id.clone(),
    due_at_ms: image.check_wall_ms,
});

service_kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::UploadArticleImageRequest => service.upload(request).await,
    v1::GetArticleImageRequest => {
        let (content_type, data) = service.image(&request.image_id).await?;
        Ok(v1::GetArticleImageResponse { content_type, data })
    },
});

/// Returns the record of an image that is kept for another interval.
fn renewed(context: &ServiceContext, id: &str) -> Image {
    Image {
        id: id.to_owned(),
        check_wall_ms: context.now_ms() + CHECK_INTERVAL_MS,
        is_deleting: false,
    }
}

/// Makes `writes` keep the images that a text uses.
pub(crate) async fn claim(
    context: &ServiceContext,
    ids: &[String],
    writes: &mut Transaction,
) -> Result<(), Refusal> {
    let reads = (ids.iter()).map(|id| context.store.get::<Image>(CONTROL_GROUP, id));
    for (id, found) in ids.iter().zip(try_join_all(reads).await?) {
        let missing = || field_invalid("content.body", format!("shows {id}, which is no image"));
        let found = found.filter(|image| !image.value.is_deleting);
        writes.update(&found.ok_or_else(missing)?, &renewed(context, id));
    }
    Ok(())
}

impl Service {
    pub(crate) async fn upload(
        &self,
        request: &v1::UploadArticleImageRequest,
    ) -> Result<v1::UploadArticleImageResponse, Refusal> {
        let context = &self.context;
        let store = &self.context.store;
        match request.data.len() {
            0 => return Err(field_invalid("data", "is required")),
            bytes if bytes > IMAGE_BYTES_MAX => {
                return Err(message_too_large(bytes, IMAGE_BYTES_MAX));
            }
            _ => {}
        }
        let id = hex(digest::digest(&digest::SHA256, &request.data).as_ref());
        let found = store.get::<Image>(CONTROL_GROUP, &id).await?;
        if found.is_none() && store.local_control().0.usage_of(Image::KIND).records >= IMAGES_MAX {
            let message = format!("there are {IMAGES_MAX} images, which is the limit");
            return Err(refusal(ErrorReason::RecordQuotaExceeded, message));
        }
        // The record comes first, so that no file is left without the timer that deletes it.
        let mut writes = Transaction::default();
        writes.create_or_update(found.as_ref(), &renewed(context, &id));
        let is_deleting = found.is_some_and(|image| image.value.is_deleting);
        if is_deleting || store.commit(CONTROL_GROUP, writes).await?.is_none() {
            let message = "the same image is being changed; retry after a short delay";
            return Err(refusal(ErrorReason::Conflict, message).retry(limits::RETRY_BUSY_MS));
        }
        let files = context.links.kept_files.get()?;
        files.put_asset(AssetKind::Image, request.data.clone()).await?;
        Ok(v1::UploadArticleImageResponse { path: format!("{IMAGE_PATH}{id}"), image_id: id })
    }

    /// Returns an image's media type and bytes.
    pub(crate) async fn image(&self, id: &str) -> Result<(String, Bytes), Refusal> {
        if !model::is_image_id(id) {
            return Err(field_invalid("image_id", "must be 64 hexadecimal digits"));
        }
        let (file, bytes) =
            self.context.links.kept_files.get()?.get_asset(AssetKind::Image, id).await?;
        Ok((file.content_type, bytes))
    }

    /// Adds a signature to each image's path, which lets a browser load an image that is not public.
    pub(crate) fn sign_images(&self, nodes: &mut [Markup]) {
        for node in nodes {
            if let Some(id) = image_id(&node.url).filter(|_| node.kind() == MarkupKind::Image) {
                let period = self.context.now_ms() / SIGNATURE_PERIOD_MS;
                let expires_wall_ms = (period + 2) * SIGNATURE_PERIOD_MS;
                let token = self.context.sign_token(signature_purpose(id), &[], expires_wall_ms);
                node.url = format!("{}?signature={token}", node.url);
            }
            self.sign_images(&mut node.children);
        }
    }

    /// Checks that a published public article shows an image, or that the signature is valid.
    pub(crate) fn check_image_access(&self, id: &str, signature: &str) -> Result<(), Refusal> {
        if self.context.verify_token(signature_purpose(id), signature).is_ok() {
            return Ok(());
        }
        let records = self.context.store.local_control();
        for record in records.0.find(Text::KIND, id) {
            let text = Stored::<Text>::decode(&record)?.value;
            let shown = read::public(&records, &text.article_id);
            if shown.is_ok_and(|shown| shown.version == text.version) {
                return Ok(());
            }
        }
        Err(not_found(Image::KIND, id))
    }
}

/// Deletes the images that no text uses.
pub(crate) struct Sweeper(pub(crate) ServiceContext);

#[async_trait::async_trait]
impl Timer for Sweeper {
    fn kind(&self) -> &'static str {
        Image::KIND
    }

    fn deletes(&self, _due: &Record) -> bool {
        true
    }

    async fn fire(&self, group: u32, due: &Record) -> Result<(), Refusal> {
        let context = &self.0;
        let due = Stored::<Image>::decode(due)?;
        let id = &due.value.id;
        let mut writes = Transaction::default();
        if due.value.is_deleting {
            context.links.kept_files.get()?.delete_asset(AssetKind::Image, id).await?;
            writes.require_unchanged(&due).delete::<Image>(id);
        } else if context.store.find::<Text>(group, id).await?.is_some() {
            writes.update(&due, &renewed(context, id));
        } else {
            // The record stays due, so the timer fires again.
            let marked = Image { is_deleting: true, ..due.value.clone() };
            writes.update(&due, &marked);
        }
        writes.use_reserve();
        context.store.commit(group, writes).await.map(drop)
    }
}
