//! The RPCs.

use kit::{
    AddressBook, AdvertisedOrigin, CONTROL_GROUP, ServiceContext, SiteAddress, Stored, Transaction,
    require,
};
use ports::requests::errors::{field_invalid, not_found};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::addresses::{upkeep, v1};

kit::declare_handlers!(|context: &ServiceContext, request, call| {
    v1::GetAddressesRequest => get(context).await,
    v1::SetPublicAddressRequest => {
        let edit = |book: &mut AddressBook| set_public(book, &request.url);
        let respond = |addresses| v1::SetPublicAddressResponse { addresses };
        change(context, call, &request.request_id, edit, respond).await
    },
    v1::SetSiteAddressRequest => {
        let edit = |book: &mut AddressBook| set_site(context, book, request);
        let respond = |addresses| v1::SetSiteAddressResponse { addresses };
        change(context, call, &request.request_id, edit, respond).await
    },
    v1::RemoveFormerAddressRequest => {
        let edit = |book: &mut AddressBook| remove_former(book, &request.url);
        let respond = |addresses| v1::RemoveFormerAddressResponse { addresses };
        change(context, call, &request.request_id, edit, respond).await
    },
});

async fn get(context: &ServiceContext) -> Result<v1::GetAddressesResponse, Refusal> {
    let read = context.store.get_or_local::<AddressBook>(AddressBook::ID).await?;
    let book = Stored::or_defaults(read).value;
    Ok(v1::GetAddressesResponse { addresses: Some(describe(context, book)) })
}

fn set_public(book: &mut AddressBook, typed: &str) -> Result<(), Refusal> {
    let origin = AddressBook::parse("url", typed)?;
    if let Some((site, _)) = book.sites.iter().find(|(_, url)| **url == origin) {
        return Err(field_invalid("url", format!("is already the address of site {site}")));
    }
    book.set_public(&origin)
}

fn set_site(
    context: &ServiceContext,
    book: &mut AddressBook,
    request: &v1::SetSiteAddressRequest,
) -> Result<(), Refusal> {
    let nodes = context.cluster.nodes();
    // The first node would advertise the public name again, which leads its peers to any site.
    if request.url.is_empty()
        && let Some(own) = book.sites.get(&request.site).cloned().map(AdvertisedOrigin::from)
    {
        let is_advertised = nodes.iter().any(|node| node.advertised == own);
        let is_alone = nodes.iter().all(|node| node.site == request.site);
        let problem = "is required, because the other sites reach this one at its address";
        require(is_alone || !is_advertised, "url", problem)?;
    }
    upkeep::mark_joined_sites(book, &nodes);
    book.set_typed_site(&request.site, "url", &request.url)
}

fn remove_former(book: &mut AddressBook, typed: &str) -> Result<(), Refusal> {
    let origin = AddressBook::parse("url", typed)?;
    let position = book.former.iter().position(|former| *former == origin);
    book.former.remove(position.ok_or_else(|| not_found("former address", &origin))?);
    Ok(())
}

/// Commits an edit of the address book, and responds with the addresses after it.
async fn change<R>(
    context: &ServiceContext,
    call: &ForwardCall,
    request_id: &str,
    edit: impl Fn(&mut AddressBook) -> Result<(), Refusal>,
    respond: impl Fn(Option<v1::Addresses>) -> R,
) -> Result<R, Refusal> {
    let store = &context.store;
    let rule = || async {
        let read = store.get::<AddressBook>(CONTROL_GROUP, AddressBook::ID).await?;
        let mut book = Stored::or_defaults(read.clone()).value;
        edit(&mut book)?;
        let mut writes = Transaction::default();
        writes.create_or_update(read.as_ref(), &book);
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, request_id, rule).await?;
    Ok(respond(store.read_back(get(context)).await?.addresses))
}

fn describe(context: &ServiceContext, book: AddressBook) -> v1::Addresses {
    let chosen = book.public.clone();
    let addresses = context.addresses_in(book);
    let is_public_url_set = !chosen.is_empty() && chosen == addresses.public();
    let mut sites = [addresses.sites(), addresses.pending_sites()].concat();
    sites.sort();
    let describe_site = |address: SiteAddress| v1::SiteAddress {
        site: address.site,
        url: address.url,
        is_own: address.is_own,
        has_nodes: address.has_nodes,
    };
    v1::Addresses {
        public_url: addresses.public().to_owned(),
        is_public_url_set,
        sites: sites.into_iter().map(describe_site).collect(),
        former_urls: addresses.former().to_vec(),
    }
}
