//! The demo's customer regions. Their holding messages and callback suggestions are turned off.

use client::Client;
use futures::future::try_join_all;
use reports::regions::v1::{
    EstimatePatienceRequest, HoldingMessage, ListRegionsRequest, RegionHoliday, RegionProfile,
    SetRegionProfileRequest,
};

type Pairs = &'static [(&'static str, &'static str)];

const ENGLISH: (&str, &str) = ("en", "Thank you for waiting. We will be with you soon.");
/// The site, the name, the form of address, the holding messages, and the holidays with a fixed date.
const REGIONS: [(&str, &str, &str, Pairs, Pairs); 3] = [
    (
        "sha",
        "Mainland China",
        "Use 您, and the family name with 先生 or 女士.",
        &[("zh", "感谢您的耐心等待，客服马上为您服务。"), ENGLISH],
        &[("01-01", "New Year's Day"), ("05-01", "Labor Day"), ("10-01", "National Day")],
    ),
    (
        "fra",
        "Germany",
        "Use Sie, and the family name with Herr or Frau.",
        &[("de", "Danke für Ihre Geduld. Wir sind gleich da."), ENGLISH],
        &[
            ("01-01", "New Year's Day"),
            ("05-01", "Labor Day"),
            ("10-03", "German Unity Day"),
            ("12-25", "Christmas Day"),
            ("12-26", "Second Day of Christmas"),
        ],
    ),
    (
        "iad",
        "United States",
        "Use the first name and a friendly tone.",
        &[ENGLISH],
        &[("01-01", "New Year's Day"), ("07-04", "Independence Day"), ("12-25", "Christmas Day")],
    ),
];

/// Estimates patience from the sample history, and stores a profile for each site that has none.
pub(crate) async fn store(admin: &Client) -> anyhow::Result<()> {
    let estimated = admin.call(EstimatePatienceRequest::default()).await?;
    let now = jiff::Timestamp::from_millisecond(estimated.estimated_wall_ms.try_into()?)?;
    let year = now.in_tz("UTC")?.year();
    let listed = admin.call(ListRegionsRequest {}).await?.regions;
    let without_profile = listed.into_iter().filter(|region| region.revision == 0);
    let requests = without_profile.filter_map(|found| {
        let &(_, name, address, messages, days) =
            REGIONS.iter().find(|sample| sample.0 == found.region)?;
        let holidays = (year - 1..=year + 1).flat_map(|year| {
            days.iter().map(move |(day, name)| RegionHoliday {
                date: format!("{year}-{day}"),
                name: (*name).to_owned(),
            })
        });
        let messages = messages.iter().map(|&(language, text)| HoldingMessage {
            language: language.to_owned(),
            text: text.to_owned(),
        });
        Some(SetRegionProfileRequest {
            profile: Some(RegionProfile {
                name: name.to_owned(),
                form_of_address: address.to_owned(),
                holidays: holidays.collect(),
                holding_messages: messages.collect(),
                ..found.profile?
            }),
            region: found.region,
            ..SetRegionProfileRequest::default()
        })
    });
    let requests: Vec<_> = requests.collect();
    try_join_all(requests.into_iter().map(|request| admin.call(request))).await?;
    Ok(())
}
