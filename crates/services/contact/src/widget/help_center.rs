//! Chooses the widget that the help center uses.

use kit::wording::locales;

use crate::widget::Widgets;

/// The widget whose look the help center has, and whose channel account receives its contact form.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HelpWidget {
    /// The channel account.
    pub account: String,
    /// The company's name in the requested language, or else in English. May be empty.
    pub title: String,
    /// The logo as a `data:` URL of a raster image. May be empty.
    pub logo: String,
}

impl Widgets {
    /// Returns `None` if no enabled widget accepts anonymous visitors.
    pub fn for_help_center(&self, language: &str) -> Option<HelpWidget> {
        let config = self.routing_config.borrow().as_ref()?.config.clone();
        let candidates = config.channel_accounts.iter().filter_map(|(id, account)| {
            let channel = config.channels.get(&account.channel)?;
            let (_, settings) = self.enabled(id.as_str()).ok()?;
            channel.anonymous_visitors.then_some((id, settings))
        });
        let (account, settings) = candidates.min_by_key(|(_, settings)| !settings.help_center)?;
        let appearance = settings.appearance.unwrap_or_default();
        let texts = [locales::closest(language), "en"].map(|tag| appearance.texts.get(tag));
        let named = texts.into_iter().flatten().find(|texts| !texts.title.is_empty());
        let title = named.map(|texts| texts.title.clone()).unwrap_or_default();
        Some(HelpWidget { account: account.as_str().to_owned(), title, logo: appearance.logo })
    }
}
