//! Finds a channel account's records, in whichever cells they were written.
//!
//! The cells are asked at the same time, and an account that has never moved has only one.

use futures::future::try_join_all;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::{Entity, Scan, ServiceContext, Stored};

impl ServiceContext {
    /// Returns the entities with this ID in an account's cells, each with its cell, starting with
    /// the latest cell.
    ///
    /// # Errors
    /// Returns a failure to reach one of the cells.
    pub async fn get_in_account<E: Entity>(
        &self,
        account: &str,
        id: &str,
    ) -> Result<Vec<(u32, Stored<E>)>, Refusal> {
        let cells = self.cluster.account_cells(account)?;
        let reads = Vec::from_iter(cells.iter().map(|cell| self.store.get::<E>(*cell, id)));
        let found = try_join_all(reads).await?;
        Ok(cells.into_iter().zip(found).filter_map(|(cell, found)| Some((cell, found?))).collect())
    }

    /// Returns all entities of a scan in an account's cells. The caller must bound their number.
    ///
    /// # Errors
    /// Returns a failure to reach one of the cells.
    pub async fn scan_account<E: Entity>(
        &self,
        account: &str,
        scan: Scan,
    ) -> Result<Vec<Stored<E>>, Refusal> {
        let mut reads = Vec::new();
        for cell in self.cluster.account_cells(account)? {
            reads.push(self.store.scan_all::<E>(cell, scan.clone()));
        }
        Ok(try_join_all(reads).await?.into_iter().flatten().collect())
    }

    /// Returns the cell for a client's write that creates something on an account: `home`, unless an
    /// earlier attempt of the request has committed in another of the account's cells.
    ///
    /// # Errors
    /// Returns a failure to reach such a cell, if this node has no replica of it.
    pub async fn cell_for_request(
        &self,
        call: &ForwardCall,
        request_id: &str,
        account: &str,
        home: u32,
    ) -> Result<u32, Refusal> {
        if account.is_empty() {
            return Ok(home);
        }
        for cell in self.cluster.account_cells(account)? {
            if cell != home && self.store.has_receipt(cell, call, request_id).await? {
                return Ok(cell);
            }
        }
        Ok(home)
    }
}
