use oncebox::{inbox::IdempotentRequest, telemetry::redacted_message};
use serde_json::{Map, Value};

#[derive(Deserialize)]
struct Import {
    import_id: String,
    /// For a piece of a large file, the number of parts in the earlier pieces.
    #[serde(default)]
    first_part: usize,
    /// The rows stay JSON. A `HashMap` changes its order, so a second run would look like another request.
    rows: Vec<Value>,
}

async fn import(file: Import, outbox: Outbox, products: Table) -> Result<(), Error> {
    for (number, rows) in (file.first_part..).zip(file.rows.chunks(25)) {
        let key = format!("part-{number}").parse()?;
        let part = IdempotentRequest::new("import", &file.import_id, &key, &serde_json::to_string(rows)?);
        let decide = async |reads| Ok((create(rows, reads, &products).await?, "imported"));
        let Err(error) = outbox.run_idempotent::<_, Error>(part, decide).await else { continue };
        let cause = match error.downcast_ref() {
            // `index` counts the writes, and each row has one.
            Some(CommitError::ConditionFailed { index, .. }) => format!("{} is in use", rows[*index]["sku"]),
            _ => redacted_message(&*error),
        };
        return Err(format!("part {number}: {cause}").into());
    }
    Ok(())
}

async fn create(rows: &[Value], reads: Reads, products: &Table) -> Result<Transaction, Error> {
    let mut transaction = Transaction::new();
    for file_row in rows {
        let sku = &file_row["sku"];
        let mut product = Product::deserialize(file_row).map_err(|_| format!("the row {sku} does not fit"))?;
        if product.is_deleted() || !Row::deserialize(file_row).is_ok_and(is_product) {
            return Err(format!("the row {sku} is no live product").into());
        }
        if rows.iter().filter(|other| other["sku"] == *sku).count() > 1 {
            return Err(format!("{sku} is in the file twice").into());
        }
        // The key of an index cannot be empty.
        product.category.take_if(|category| category.is_empty());

        // No commit can check a row that is read into a map, so the condition below protects it.
        let old = reads.get_item(&products.unchecked(), &product.sku).await?.and_then(version_of_tombstone);
        let version = old.unwrap_or(0) + 1;
        product.version = version;
        let write = product.write_to(products);
        let write = if old.is_some() { write.if_eq("version", old) } else { write.if_absent() };
        transaction = transaction.apply(write).emit(Emit::new(&ProductChanged { product }).sequence(version));
    }
    Ok(transaction)
}

/// Returns `None` if the row has any other attribute than those of a tombstone.
fn version_of_tombstone(row: Map<String, Value>) -> Option<u64> {
    let is_tombstone = row.iter().all(|(name, value)| TOMBSTONE.contains(&name.as_str()) || value.is_null());
    if is_tombstone { row.get("version")?.as_u64() } else { None }
}

fn import_products(env: &Env) -> impl Function {
    env.producer(env.table("PRODUCTS_TABLE", ["sku"]), import)
}
