//! The KMS keys of queues and topics.

use aws_sdk_kms::types::KeyManagerType;
use serde_json::Value;

use crate::aws::Aws;
use crate::failure::Failure;

/// Returns the id of a key, or `None` if AWS manages it. No other service can use such a key, whether its alias or its id names it.
pub(super) async fn own_id(aws: &Aws, name: &str) -> Result<Option<String>, Failure> {
    if name.contains("alias/aws/") {
        return Ok(None);
    }
    let key = aws.kms.describe_key().key_id(name).send().await;
    let key = key.map_err(Failure::of(format!("read the key {name}")))?.key_metadata;
    let is_of_aws = key.as_ref().is_some_and(|key| key.key_manager() == Some(&KeyManagerType::Aws));
    Ok((!is_of_aws).then(|| key.map(|key| key.key_id).unwrap_or_default()))
}

/// Returns the policy of a key, or null for a key of AWS.
pub(super) async fn policy(aws: &Aws, name: &str) -> Result<Value, Failure> {
    let Some(id) = own_id(aws, name).await? else { return Ok(Value::Null) };
    let policy = aws.kms.get_key_policy().key_id(id).policy_name("default").send().await;
    let policy = policy.map_err(Failure::of(format!("read the policy of the key {name}")))?.policy;
    Ok(policy.and_then(|policy| serde_json::from_str(&policy).ok()).unwrap_or_default())
}
