//! Reports how full the knowledge base is.

use kit::{CONTROL_GROUP, Entity as _, ProblemSource, Quota};

use crate::knowledge::Knowledge;
use crate::knowledge::edit::ARTICLES_MAX;
use crate::knowledge::images::IMAGES_MAX;
use crate::knowledge::stored::{Article, Image, Text};

impl ProblemSource for Knowledge {
    fn quotas(&self) -> Vec<Quota> {
        let replica = self.context.store.replica(CONTROL_GROUP);
        let Some(replica) = replica.filter(|replica| replica.is_leader()) else {
            return Vec::new();
        };
        let records = replica.records();
        let quota = |name, (used, limit), advice| Quota {
            name,
            scope: kit::group_name(CONTROL_GROUP),
            used,
            limit,
            advice,
        };
        vec![
            quota(
                "articles",
                (records.usage_of(Article::KIND).records, ARTICLES_MAX),
                "at 100%, new articles are refused; delete some",
            ),
            quota(
                "article_text",
                (records.usage_of(Text::KIND).bytes, self.text_bytes_max()),
                "at 100%, articles cannot be saved; raise records.control_quota_mib",
            ),
            quota(
                "article_images",
                (records.usage_of(Image::KIND).records, IMAGES_MAX),
                "at 100%, new images are refused; remove some from their articles",
            ),
        ]
    }
}
