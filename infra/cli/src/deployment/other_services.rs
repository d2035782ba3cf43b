//! The functions of other services, which only commands that follow events between services need.

use aws_sdk_lambda::types::{EventSourceMappingConfiguration, FunctionConfiguration};

use super::system::{Function, Mapping, System, Unselected, split_qualifier};
use crate::aws::Aws;
use crate::failure::Failure;

/// Keeps what discovery has seen beside the selection. `listed` is `None` if it has not listed all functions.
pub(super) fn remember(
    listed: Option<&[FunctionConfiguration]>,
    mappings: &[EventSourceMappingConfiguration],
) -> Unselected {
    let with_target = |one: &EventSourceMappingConfiguration| {
        (split_qualifier(one.function_arn().unwrap_or_default()).0.to_owned(), Mapping::new(one))
    };
    Unselected {
        functions: listed.map(|all| all.iter().filter_map(Function::new).collect()),
        mappings: mappings.iter().map(with_target).collect(),
    }
}

/// Returns the functions with oncebox that are not selected. They have their latest settings, whatever aliases exist.
pub(super) async fn functions(aws: &Aws, system: &System) -> Result<Vec<Function>, Failure> {
    let Unselected { functions, mappings } = &system.unselected;
    let mut functions = match functions {
        Some(listed) => listed.clone(),
        None => list(aws).await?.iter().filter_map(Function::new).collect(),
    };
    functions.retain(|other| system.functions.iter().all(|selected| selected.name != other.name));
    for function in &mut functions {
        let own = mappings.iter().filter(|(target, _)| *target == function.arn);
        function.mappings = own.map(|(_, mapping)| mapping.clone()).collect();
    }
    Ok(functions)
}

pub(super) async fn list(aws: &Aws) -> Result<Vec<FunctionConfiguration>, Failure> {
    let all = aws.lambda.list_functions().into_paginator().items().send().try_collect().await;
    all.map_err(Failure::of("list the Lambda functions"))
}
