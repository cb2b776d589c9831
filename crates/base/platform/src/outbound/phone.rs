//! Reads phone numbers, and distinguishes ordinary ones from the costly ones of toll fraud.
//!
//! A number that is stored, dialed or texted has the form of E.164: `+` and digits. The numbering
//! plans are those of `phonenumber`, and are used through [`with_plans`].
//!
//! Invariant: the library's patterns see only a few ASCII digits, and its parser sees nothing. The
//! parser has panicked on outside text, and it removes digits that are part of a number, such as
//! the 8 of `+7 812`.

use std::ops::RangeInclusive;

use phonenumber::metadata::DATABASE;
use phonenumber::{Metadata, Type};

use crate::Compute;

/// The length of a number with its calling code.
const DIGITS: RangeInclusive<usize> = 7..=15;
/// From this length, a foreign number without any prefix counts as international.
pub const BARE_INTERNATIONAL_DIGITS_MIN: usize = 11;
/// The calling codes with a national prefix that carriers omit from a caller's number.
const OMITTED_PREFIX_CODES: &[u16] = &[1, 7, 55, 86, 91];
/// The kinds of number, with the costly ones first because ranges can overlap.
const KINDS: [Type; 10] = [
    Type::PremiumRate,
    Type::SharedCost,
    Type::PersonalNumber,
    Type::Pager,
    Type::Voicemail,
    Type::Uan,
    Type::TollFree,
    Type::Voip,
    Type::FixedLine,
    Type::Mobile,
];
/// The region of the codes that belong to no country, such as those of satellite networks.
const WORLD: &str = "001";
/// The regions with the code 1 that are billed like the United States.
const DOMESTIC_REGIONS: &[&str] = &["US", "CA", "AS", "GU", "MP", "PR", "VI"];
/// Satellite phones within a country's code, which the plans list among the ordinary numbers.
const SATELLITE_RANGES: &[&str] = &["+1600", "+7954", "+6114", "+861349", "+86174"];
/// Company numbers that cost as much as fixed lines. Those of other countries can cost more.
const COMPANY_RANGES: &[&str] = &["+443", "+3188"];

/// What it costs to reach a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tariff {
    /// A fixed, mobile, internet or toll-free number.
    Ordinary,
    /// An ordinary number in a country that shares the code 1, but is billed as a call abroad.
    Caribbean,
    /// A premium, shared-cost, personal, satellite or other special number.
    Special,
    /// A number that is not in the plans. It is unassigned, or its range is newer than they are.
    Unknown,
}

/// The numbering plans of all countries. Only a job of [`with_plans`] can use them.
pub struct Plans(());

/// Runs `job` on a pool. The first use of the plans parses thousands of patterns, and any later
/// use can compile some under a lock, so neither may happen on an executor.
pub async fn with_plans<T: Send + 'static>(
    pool: &Compute,
    job: impl FnOnce(&Plans) -> T + Send + 'static,
) -> T {
    pool.run(move || job(&Plans(()))).await
}

/// Removes the spaces and the punctuation with which people write numbers.
pub fn compact(raw: &str) -> String {
    let is_separator = |character: char| character.is_whitespace() || "-./()".contains(character);
    let raw = raw.trim();
    // As in +49 (0)69, where the 0 is dialed only within the country.
    let raw = if raw.starts_with('(') { raw.to_owned() } else { raw.replace("(0)", "") };
    raw.replace(is_separator, "")
}

/// Returns true for nothing but digits, and no more than a number has with a prefix.
fn is_dialable(text: &str) -> bool {
    text.len() <= 2 * DIGITS.end() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// A calling code with the plans of its regions, the main one first.
struct Country<'a> {
    code: &'a str,
    plans: Vec<&'static Metadata>,
}

impl<'a> Country<'a> {
    /// Returns the country of an international number without its `+`.
    fn of(digits: &'a str) -> Option<Self> {
        if !is_dialable(digits) || digits.starts_with('0') {
            return None;
        }
        (1..=3).find_map(|length| {
            let code = digits.get(..length)?;
            let number: u16 = code.parse().ok()?;
            Some(Self { code, plans: DATABASE.by_code(&number)? })
        })
    }

    /// Returns the region and the kind of a national number, or `None` if it is not assigned.
    fn classify(&self, national: &str) -> Option<(&'static str, Type)> {
        self.plans.iter().copied().find_map(|plan| {
            if let Some(leading) = plan.leading_digits() {
                leading.find(national).filter(|found| found.start() == 0)?;
            }
            let ranges = plan.descriptors();
            let has = |kind: &Type| ranges.get(*kind).is_some_and(|range| range.is_match(national));
            Some((plan.id(), KINDS.into_iter().find(has)?))
        })
    }

    /// Returns true if a national number starts with a complete premium number.
    fn starts_as_premium(&self, national: &str) -> bool {
        let ranges = self.plans.first().and_then(|plan| plan.descriptors().premium_rate());
        let found = ranges.and_then(|ranges| ranges.national_number().find(national));
        found.is_some_and(|found| found.start() == 0)
    }

    /// Returns a national number in E.164, without the prefix that is dialed only within the
    /// country. A carrier may ignore that prefix, so a number would otherwise have a second form
    /// that no rule matches. Its digit can also be part of a number, as in Italy and Russia.
    fn number(&self, national: &str) -> Option<String> {
        let is_assigned = |digits: &str| self.classify(digits).is_some();
        let prefix = self.plans.first()?.national_prefix().unwrap_or("0");
        let national = match national.strip_prefix(prefix) {
            Some(_) if is_assigned(national) => national,
            Some(rest) if prefix.starts_with('0') || is_assigned(rest) => rest,
            _ => national,
        };
        let has_second_prefix = national.starts_with('0') && !is_assigned(national);
        let is_number = DIGITS.contains(&(self.code.len() + national.len())) && !has_second_prefix;
        is_number.then(|| format!("+{}{national}", self.code))
    }

    /// Returns true if digits without an international prefix are a number of this country.
    fn is_national(&self, digits: &str) -> bool {
        let Some(plan) = self.plans.first() else {
            return false;
        };
        let prefix = plan.national_prefix();
        let omits_prefix = prefix.is_none() || OMITTED_PREFIX_CODES.contains(&plan.country_code());
        let example = plan.descriptors().mobile().and_then(|mobile| mobile.example());
        let after_prefix = prefix.and_then(|prefix| digits.strip_prefix(prefix));
        digits.starts_with('0')
            || (omits_prefix && example.is_some_and(|example| example.len() == digits.len()))
            || after_prefix.is_some_and(|rest| self.classify(rest).is_some())
    }
}

fn from_digits(digits: &str) -> Option<String> {
    let country = Country::of(digits)?;
    country.number(&digits[country.code.len()..])
}

impl Plans {
    /// Returns the calling code with which the digits of an international number start, or `None`
    /// if they start with none or are not digits.
    pub fn country_code<'a>(&self, digits: &'a str) -> Option<&'a str> {
        Some(Country::of(digits)?.code)
    }

    /// Reads a number that starts with `+` or `00`. It need not be assigned, because the plans can
    /// be older than a caller's number.
    pub fn international(&self, raw: &str) -> Option<String> {
        let number = compact(raw);
        from_digits(number.strip_prefix('+').or(number.strip_prefix("00"))?)
    }

    /// Reads a number as the carrier of `home` may send it. `home` is in E.164, or empty if unknown.
    pub fn near(&self, home: &str, raw: &str) -> Option<String> {
        let number = compact(raw);
        if number.starts_with('+') || number.starts_with("00") {
            return self.international(&number);
        }
        if !is_dialable(&number) {
            return None;
        }
        let is_long = number.len() >= BARE_INTERNATIONAL_DIGITS_MIN;
        let Some(country) = home.strip_prefix('+').and_then(Country::of) else {
            return from_digits(&number).filter(|_| is_long);
        };
        let exit_code = country.plans.first()?.international_prefix();
        match exit_code.and_then(|pattern| pattern.find(&number)) {
            Some(found) if found.start() == 0 => from_digits(&number[found.end()..]),
            _ if country.is_national(&number) => country.number(&number),
            _ => from_digits(&number).filter(|_| is_long || number.starts_with(country.code)),
        }
    }

    /// Returns the tariff of a number from [`Self::international`] or [`Self::near`].
    pub fn tariff(&self, number: &str) -> Tariff {
        let digits = number.strip_prefix('+').unwrap_or_default();
        let Some(country) = Country::of(digits) else {
            return Tariff::Unknown;
        };
        let is_in = |ranges: &[&str]| ranges.iter().any(|range| number.starts_with(range));
        if is_in(SATELLITE_RANGES) || country.plans.iter().any(|plan| plan.id() == WORLD) {
            return Tariff::Special;
        }
        let national = &digits[country.code.len()..];
        let Some((region, kind)) = country.classify(national) else {
            // An exchange may ignore the digits that follow a complete number.
            return if country.starts_as_premium(national) {
                Tariff::Special
            } else {
                Tariff::Unknown
            };
        };
        let is_ordinary = match kind {
            Type::FixedLine | Type::Mobile | Type::Voip | Type::TollFree => true,
            Type::Uan => is_in(COMPANY_RANGES),
            _ => false,
        };
        if !is_ordinary {
            Tariff::Special
        } else if country.code == "1" && !DOMESTIC_REGIONS.contains(&region) {
            Tariff::Caribbean
        } else {
            Tariff::Ordinary
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLANS: Plans = Plans(());

    #[test]
    fn caller_is_read_in_the_country_of_the_line() {
        for (home, raw, expected) in [
            ("+496912340", "030 1234567", "+49301234567"),
            ("+496912340", "0033123456789", "+33123456789"),
            ("+496912340", "33123456789", "+33123456789"),
            ("+496912340", "49301234567", "+49301234567"),
            ("+12025550142", "(212) 555-0123", "+12125550123"),
            ("+12025550142", "(555) 555-0123", "+15555550123"),
            ("+12025550142", "12125550123", "+12125550123"),
            ("+12025550142", "01149301234567", "+49301234567"),
            ("+862112345678", "13812345678", "+8613812345678"),
            ("+390612345678", "0212345678", "+390212345678"),
            ("+74951234567", "89161234567", "+79161234567"),
            ("", "+49 (0)30 1234567", "+49301234567"),
        ] {
            assert_eq!(PLANS.near(home, raw).as_deref(), Some(expected), "{raw}");
        }
    }

    #[test]
    fn trunk_prefix_after_the_country_code_is_removed() {
        for (raw, expected) in [
            ("+4909001234567", Some("+499001234567")),
            ("004409098790000", Some("+449098790000")),
            ("+119005550100", Some("+19005550100")),
            ("+788091234567", Some("+78091234567")),
            ("+360612345678", Some("+3612345678")),
            ("+78121234567", Some("+78121234567")),
            ("+390612345678", Some("+390612345678")),
            ("+2250712345678", Some("+2250712345678")),
            ("+49009001234567", None),
        ] {
            assert_eq!(PLANS.international(raw).as_deref(), expected, "{raw}");
        }
    }

    #[test]
    fn withheld_ambiguous_and_hostile_callers_have_no_number() {
        let long = format!("+49{}", "1".repeat(300));
        let hostile = [".;phone-context=", "+dwPAA;phone-context=AA", "+4é", "++49301234567", "+"];
        let plain = ["", "anonymous", "0000000000", "1234", "+49301234567@evil", "＋４９", &long];
        for raw in plain.into_iter().chain(hostile) {
            assert_eq!(PLANS.near("+496912340", raw), None, "{raw}");
            assert_eq!(PLANS.tariff(raw), Tariff::Unknown, "{raw}");
        }
        assert_eq!(PLANS.near("", "2125550123"), None);
        assert_eq!(PLANS.near("", "0301234567"), None);
    }

    #[test]
    fn costly_numbers_are_special() {
        let premium = "+351760123456 +351607123456 +358600123456 +358700123456 +420900123456 \
                       +420906123456 +420976123456 +499001234567 +19005550100";
        let others = "+351808123456 +351707123456 +4918012345678 +447012345678 +881612345678 \
                      +79541234567 +8613491234567 +16002345678";
        let extended = "+3517601234567 +190055501001 +8816123456789";
        for number in [premium, others, extended].into_iter().flat_map(str::split_whitespace) {
            assert_eq!(PLANS.tariff(number), Tariff::Special, "{number}");
        }
    }

    #[test]
    fn number_outside_the_plans_has_an_unknown_tariff() {
        for number in ["+44118118", "+15550100199", "+33712345678", "+1119005550100"] {
            assert_eq!(PLANS.tariff(number), Tariff::Unknown, "{number}");
        }
    }

    #[test]
    fn fixed_mobile_and_toll_free_numbers_are_ordinary() {
        let numbers = "+351912345678 +358412345678 +420601123456 +49301234567 +441184960123 \
                       +443001234567 +390212345678 +78121234567 +8613812345678 +12025550100 \
                       +14165550123 +18002345678";
        for number in numbers.split_whitespace() {
            assert_eq!(PLANS.tariff(number), Tariff::Ordinary, "{number}");
        }
        assert_eq!(PLANS.tariff("+18765550100"), Tariff::Caribbean);
    }
}
