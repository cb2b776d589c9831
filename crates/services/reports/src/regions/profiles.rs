//! Stores the regions' profiles, and describes regions to staff and to other services.

use std::collections::BTreeMap;
use std::sync::Arc;

use kit::{CONTROL_GROUP, Entity as _, Order, Scan, Stored, Transaction, allows};
use ports::requests::errors::not_found;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use types::routing_config::RoutingConfig;

use crate::regions::patience::ESTIMATES_ID;
use crate::regions::stored::{Estimates, Profile};
use crate::regions::v1::{self, CustomerRegion, RegionProfile, RegionTimes};
use crate::regions::{Regions, model};

kit::entity!(|profile| Profile { kind: "region_profile", id: profile.region.clone() });

kit::declare_handlers!(|service: &Arc<Regions>, request, call| {
    v1::ListRegionsRequest => list(service, call).await,
    v1::SetRegionProfileRequest => set(service, request, call).await,
    v1::DeleteRegionProfileRequest => delete(service, request, call).await,
    v1::GetRegionCardRequest => card(service, request),
});

/// Describes every site, and every region whose profile has outlived its site.
fn describe(
    config: &RoutingConfig,
    profiles: Vec<Stored<Profile>>,
    estimates: &Estimates,
) -> Vec<CustomerRegion> {
    let mut all = BTreeMap::new();
    for (id, site) in &config.sites {
        let profile = RegionProfile {
            name: site.display_name.clone(),
            time_zone: site.time_zone.clone(),
            ..RegionProfile::default()
        };
        all.insert(id.to_string(), (profile, 0));
    }
    for Stored { value, revision } in profiles {
        all.insert(value.region, (value.profile.unwrap_or_default(), revision));
    }
    let describe = |(region, (profile, revision)): (String, (RegionProfile, u64))| {
        let estimate = estimates.of(&region);
        CustomerRegion {
            times: Some(model::times(&profile, estimate.and_then(|estimate| estimate.patience_s))),
            region,
            profile: Some(profile),
            revision,
            estimate,
        }
    };
    all.into_iter().map(describe).collect()
}

impl Regions {
    /// Returns the profile and the times of an account's region from the local replica, or `None`
    /// if the account is unknown or its region has no profile.
    pub(crate) fn of_account(
        &self,
        account: &str,
    ) -> Result<Option<(RegionProfile, RegionTimes)>, Refusal> {
        let site = || Some(self.context.channel_account(account).ok()?.site.to_string());
        let local = self.context.store.local_control();
        let Some(region) = site() else {
            return Ok(None);
        };
        let Some(stored) = local.get::<Profile>(&region)? else {
            return Ok(None);
        };
        let profile = stored.value.profile.unwrap_or_default();
        let estimates = local.get::<Estimates>(ESTIMATES_ID)?;
        let patience_s = estimates.and_then(|stored| stored.value.of(&region)?.patience_s);
        let times = model::times(&profile, patience_s);
        Ok(Some((profile, times)))
    }
}

async fn list(service: &Regions, call: &ForwardCall) -> Result<v1::ListRegionsResponse, Refusal> {
    let store = &service.context.store;
    let config = service.context.routing_config()?;
    let scan = Scan::prefix(Profile::KIND, Order::Id, "");
    let profiles = store.scan_all::<Profile>(CONTROL_GROUP, scan).await?;
    let estimates = store.get::<Estimates>(CONTROL_GROUP, ESTIMATES_ID).await?;
    let estimates = estimates.map(|stored| stored.value).unwrap_or_default();
    let mut regions = describe(&config, profiles, &estimates);
    let sites = &kit::principal(call)?.sites;
    regions.retain(|region| allows(sites, &region.region));
    Ok(v1::ListRegionsResponse {
        regions,
        estimated_wall_ms: estimates.estimated_wall_ms,
        missing_sites: estimates.missing_sites,
        has_sample: estimates.has_sample,
    })
}

async fn set(
    service: &Regions,
    request: &v1::SetRegionProfileRequest,
    call: &ForwardCall,
) -> Result<v1::SetRegionProfileResponse, Refusal> {
    let store = &service.context.store;
    let region = &request.region;
    if !(service.context.routing_config()?.sites.keys()).any(|site| site.as_str() == region) {
        return Err(not_found("site", region));
    }
    let given = request.profile.clone().unwrap_or_default();
    let profile = Profile { region: region.clone(), profile: Some(model::validated(given)?) };
    let rule = || async {
        let mut writes = store.replace(&profile, request.revision).await?;
        let estimates = store.get::<Estimates>(CONTROL_GROUP, ESTIMATES_ID).await?;
        if request.revision == 0 {
            let mut due = estimates.clone().map(|stored| stored.value).unwrap_or_default();
            due.due_wall_ms = service.context.now_ms();
            writes.create_or_update(estimates.as_ref(), &due);
        }
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(list(service, call)).await?;
    Ok(v1::SetRegionProfileResponse {
        region: shown.regions.into_iter().find(|shown| shown.region == *region),
    })
}

async fn delete(
    service: &Regions,
    request: &v1::DeleteRegionProfileRequest,
    call: &ForwardCall,
) -> Result<v1::DeleteRegionProfileResponse, Refusal> {
    let store = &service.context.store;
    let region = &request.region;
    let rule = || async {
        let read = store.existing::<Profile>(CONTROL_GROUP, region).await?;
        let mut writes = Transaction::default();
        writes.require_unchanged(&read).delete::<Profile>(region);
        Ok((writes, v1::DeleteRegionProfileResponse {}))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await
}

fn card(
    service: &Regions,
    request: &v1::GetRegionCardRequest,
) -> Result<v1::GetRegionCardResponse, Refusal> {
    let card = service.of_account(&request.account)?.map(|(profile, _)| {
        let holiday = model::holiday(&profile, service.context.now_ms());
        v1::RegionCard {
            holiday: holiday.unwrap_or_default().to_owned(),
            name: profile.name,
            time_zone: profile.time_zone,
            form_of_address: profile.form_of_address,
        }
    });
    Ok(v1::GetRegionCardResponse { card })
}

/// What the company knows about the customers of one region.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RegionFacts {
    /// The customer region: the site of a channel account.
    pub region: String,
    /// The IANA time zone of its customers.
    pub time_zone: String,
    /// Its holidays, as pairs of a local date such as `2027-02-06` and a name.
    pub holidays: Vec<(String, String)>,
    /// The estimated mean patience in seconds, if enough customers have abandoned.
    pub patience_s: Option<f64>,
    /// The time within which its customers should be answered, in seconds, if it has a target.
    pub answer_within_s: Option<f64>,
}

impl Regions {
    /// Returns the regions that have a profile or an estimate.
    pub fn list(&self) -> Result<Vec<RegionFacts>, Refusal> {
        let local = self.context.store.local_control();
        let config = self.context.routing_config()?;
        let estimates = local.get::<Estimates>(ESTIMATES_ID)?;
        let estimates = estimates.map(|stored| stored.value).unwrap_or_default();
        let mut regions = describe(&config, local.all()?, &estimates);
        regions.retain(|region| region.revision != 0 || region.estimate.is_some());
        let facts = |region: CustomerRegion| {
            let profile = region.profile.unwrap_or_default();
            let times = region.times.unwrap_or_default();
            let holidays = profile.holidays.into_iter();
            RegionFacts {
                region: region.region,
                time_zone: profile.time_zone,
                holidays: holidays.map(|holiday| (holiday.date, holiday.name)).collect(),
                patience_s: region.estimate.and_then(|estimate| estimate.patience_s),
                answer_within_s: (times.answer_within_s > 0).then(|| times.answer_within_s.into()),
            }
        };
        Ok(regions.into_iter().map(facts).collect())
    }

    /// Returns true if the region of this account offers a callback after a wait of `waited_ms`.
    pub fn offers_callback(&self, account: &str, waited_ms: u64) -> bool {
        // A corrupt record must not break the widget. `ListRegions` reports it.
        let Ok(Some((profile, times))) = self.of_account(account) else {
            return false;
        };
        let after_ms = u64::from(times.callback_after_s) * 1_000;
        profile.suggests_callback && after_ms > 0 && waited_ms >= after_ms
    }
}
