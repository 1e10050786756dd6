//! Region names, and the regions that several lists allow together.

/// Geographic areas and the Google, Azure and AWS regions in them. An entry that ends with `-` is a prefix.
///
/// `eu` is the European Union, which excludes London and Zurich regardless of their region names.
///
/// Sources: cloud.google.com/about/locations, learn.microsoft.com/azure/reliability/regions-list, AWS "Regions and
/// Zones".
const AREAS: [(&str, &str); 8] = [
    (
        "eu",
        "europe-west1 europe-west3 europe-west4 europe-west8 europe-west9 europe-west10 europe-west12 europe-north1 europe-north2 \
         europe-central2 europe-southwest1 westeurope northeurope francecentral germanywestcentral italynorth polandcentral spaincentral \
         swedencentral austriaeast belgiumcentral eu-central-1 eu-west-1 eu-west-3 eu-north-1 eu-south-1 eu-south-2 \
         eusc-de-",
    ),
    ("us", "us- eastus eastus2 centralus northcentralus southcentralus westcentralus westus westus2 westus3"),
    ("uk", "europe-west2 uksouth ukwest eu-west-2"),
    ("ch", "europe-west6 switzerlandnorth switzerlandwest eu-central-2"),
    ("ca", "northamerica-northeast1 northamerica-northeast2 canadacentral canadaeast ca-"),
    ("jp", "asia-northeast1 asia-northeast2 japaneast japanwest ap-northeast-1 ap-northeast-3"),
    ("au", "australia- australiaeast australiasoutheast ap-southeast-2 ap-southeast-4"),
    ("in", "asia-south1 asia-south2 centralindia southindia ap-south-1 ap-south-2"),
];

/// The name that stands for an empty set of regions. No target has it.
const NOWHERE: &str = "(none that its parent team allows)";

fn allows(list: &[String], region: &str) -> bool {
    list.is_empty() || list.iter().any(|named| named == region || area_for_region(region) == Some(named))
}

/// Returns whether the list `outer` allows all of `regions`.
pub(crate) fn are_within(regions: &[String], outer: &[String]) -> bool {
    regions.iter().all(|region| region == NOWHERE || allows(outer, region))
}

/// Returns the regions that both lists allow. An empty list allows all regions, so lists that have nothing in common
/// give a name that no target has.
pub fn common_regions(one: &[String], other: &[String]) -> Vec<String> {
    let mut both: Vec<String> = one.iter().filter(|region| allows(other, region)).cloned().collect();
    both.extend(other.iter().filter(|region| allows(one, region) && !one.contains(region)).cloned());
    if both.is_empty() && !one.is_empty() {
        both.push(NOWHERE.to_owned());
    }
    both
}

/// Returns the geographic area, such as `eu`, that contains a cloud region, or `None` if the region is unknown. The
/// name of an area maps to itself.
pub fn area_for_region(region: &str) -> Option<&'static str> {
    let is_match = |known: &str| known == region || known.ends_with('-') && region.starts_with(known);
    AREAS
        .iter()
        .find(|(area, regions)| *area == region || regions.split_whitespace().any(is_match))
        .map(|(area, _)| *area)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_regions_of_an_area_and_a_region_in_it_are_that_region() {
        let list = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        let common = |one, other| common_regions(&list(one), &list(other)).join(" ");
        assert_eq!([common("", ""), common("", "eu"), common("eu", ""), common("eu us", "eu")], ["", "eu", "eu", "eu"]);
        assert_eq!([common("eu", "eu-central-1 us"), common("eu-central-1 us", "eu")], ["eu-central-1"; 2]);
        assert!(common("eu", "us").starts_with("(none"));
    }
}
