//! Replaces the titles of training in every record that has a copy.

use std::collections::BTreeMap;

use kit::{CONTROL_GROUP, Entity, Transaction, contended};
use proto_api::v1::Refusal;

use crate::schedules::Workforce;
use crate::schedules::stored::{AgentWeek, GenerationJob, RequestRecord};
use crate::schedules::v1::{ScheduledShift, ShiftActivityKind};

/// New titles of training, by the agent and the earlier title.
pub(crate) type TrainingTitles = BTreeMap<(String, String), String>;

fn retitle<'a>(
    titles: &TrainingTitles,
    agent: &str,
    shifts: impl IntoIterator<Item = &'a mut ScheduledShift>,
) {
    let activities = shifts.into_iter().flat_map(|shift| &mut shift.activities);
    for activity in activities.filter(|activity| activity.kind() == ShiftActivityKind::Training) {
        if let Some(title) = titles.get(&(agent.to_owned(), activity.title.clone())) {
            activity.title.clone_from(title);
        }
    }
}

impl Workforce {
    /// Replaces the titles of training wherever the schedules have a copy.
    pub(crate) async fn retitle_training(&self, titles: &TrainingTitles) -> Result<(), Refusal> {
        self.change_all(|week: &mut AgentWeek| {
            let lists = week.published.iter_mut().chain(&mut week.draft);
            retitle(titles, &week.agent, lists.flat_map(|list| &mut list.shifts));
        })
        .await?;

        self.change_all(|request: &mut RequestRecord| {
            let cut = request.removed_shifts.iter_mut().chain(&mut request.remaining_parts);
            retitle(titles, &request.agent, cut.chain(&mut request.shift));
            for colleague in &request.recipients {
                retitle(titles, colleague, &mut request.return_shift);
            }
        })
        .await?;

        self.change_all(|job: &mut GenerationJob| {
            for line in job.status.iter_mut().flat_map(|status| &mut status.unplaced_training) {
                let Some((agent, earlier)) = line.split_once(": ") else { continue };
                if let Some(title) = titles.get(&(agent.to_owned(), earlier.to_owned())) {
                    *line = format!("{agent}: {title}");
                }
            }
        })
        .await
    }

    /// Applies `change` to all records of a kind, and writes those that it changes.
    async fn change_all<E: Entity + Clone + PartialEq>(
        &self,
        change: impl Fn(&mut E),
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        for read in store.local_control().all::<E>()? {
            let mut changed = read.value.clone();
            change(&mut changed);
            if changed != read.value {
                let mut writes = Transaction::default();
                writes.update(&read, &changed);
                store.commit(CONTROL_GROUP, writes).await?.ok_or_else(contended)?;
            }
        }
        Ok(())
    }
}
