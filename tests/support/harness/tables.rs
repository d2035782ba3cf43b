use aws_sdk_dynamodb::Client;
use aws_sdk_dynamodb::error::BuildError;
use aws_sdk_dynamodb::types::{
    AttributeDefinition, BillingMode, GlobalSecondaryIndex, KeySchemaElement, KeyType, Projection, ProjectionType,
    ScalarAttributeType, StreamSpecification, StreamViewType,
};

/// A table with string keys and a stream of new and old images.
#[derive(Debug, Clone)]
pub struct TableSpec<'a> {
    /// The name, with at least 3 characters.
    pub name: &'a str,
    /// The partition key.
    pub partition_key: &'a str,
    /// The sort key, if it has one.
    pub sort_key: Option<&'a str>,
    /// A global secondary index.
    pub index: Option<IndexSpec<'a>>,
}

/// A global secondary index with all attributes.
#[derive(Debug, Clone)]
pub struct IndexSpec<'a> {
    /// The name.
    pub name: &'a str,
    /// The partition key, a string.
    pub partition_key: &'a str,
    /// The sort key.
    pub sort_key: &'a str,
    /// The type of the sort key.
    pub sort_type: ScalarAttributeType,
}

/// Creates a table on an emulator, where it is active at once.
///
/// # Errors
/// Returns the emulator's error.
pub async fn create_table(
    client: &Client,
    spec: TableSpec<'_>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let keys = [(Some(spec.partition_key), KeyType::Hash), (spec.sort_key, KeyType::Range)];
    let mut call =
        client.create_table().table_name(spec.name).billing_mode(BillingMode::PayPerRequest).stream_specification(
            StreamSpecification::builder()
                .stream_enabled(true)
                .stream_view_type(StreamViewType::NewAndOldImages)
                .build()?,
        );
    for (name, kind) in keys {
        if let Some(name) = name {
            call = call.attribute_definitions(attribute(name, ScalarAttributeType::S)?).key_schema(key(name, kind)?);
        }
    }
    if let Some(index) = spec.index {
        // The keys of the table are defined already.
        for (name, kind) in [(index.partition_key, ScalarAttributeType::S), (index.sort_key, index.sort_type)] {
            if name != spec.partition_key && Some(name) != spec.sort_key {
                call = call.attribute_definitions(attribute(name, kind)?);
            }
        }
        call = call.global_secondary_indexes(
            GlobalSecondaryIndex::builder()
                .index_name(index.name)
                .key_schema(key(index.partition_key, KeyType::Hash)?)
                .key_schema(key(index.sort_key, KeyType::Range)?)
                .projection(Projection::builder().projection_type(ProjectionType::All).build())
                .build()?,
        );
    }
    call.send().await?;
    Ok(())
}

fn attribute(name: &str, kind: ScalarAttributeType) -> Result<AttributeDefinition, BuildError> {
    AttributeDefinition::builder().attribute_name(name).attribute_type(kind).build()
}

fn key(name: &str, kind: KeyType) -> Result<KeySchemaElement, BuildError> {
    KeySchemaElement::builder().attribute_name(name).key_type(kind).build()
}
