//! Finds the functions of the system, and what starts them.

use aws_sdk_lambda::error::ProvideErrorMetadata;
use aws_sdk_lambda::types::{EventSourceMappingConfiguration, FunctionConfiguration};
use futures::stream::{self, StreamExt, TryStreamExt};

use super::connections::Connections;
use super::other_services;
use super::scope::Scope;
use super::stages::Stages;
use super::system::{CONCURRENT_REQUESTS, Function, Mapping, Setting, System, filter_patterns, split_qualifier};
use crate::aws::Aws;
use crate::aws::gaps::Weight;
use crate::failure::Failure;
use crate::text::{Text, text};

/// Finds the functions of the stacks and those with the given names, or all functions of the Region. `--system` chooses
/// among these.
pub(crate) async fn find(aws: &Aws, scope: &Scope) -> Result<System, Failure> {
    let all = configurations(aws, scope).await?;
    let configurations = of_systems(all.clone(), scope)?;
    // A request for the mappings of one function would leave out those of its aliases.
    let mappings = aws.lambda.list_event_source_mappings().into_paginator().items().send().try_collect().await;
    let mappings = mappings.map_err(Failure::of("read what starts the functions"))?;
    let functions = stream::iter(&configurations).map(|latest| function(aws, latest, &mappings));
    let functions: Vec<Option<Function>> = functions.buffered(CONCURRENT_REQUESTS).collect().await;
    let mut functions: Vec<Function> = functions.into_iter().flatten().collect();
    functions.sort_by(|one, other| one.name.cmp(&other.name));
    functions.dedup_by(|one, other| one.name == other.name);
    if !functions.is_empty() {
        let unselected = other_services::remember((!scope.names_functions()).then_some(&all), &mappings);
        let system = System { functions, scope: scope.arguments(), mixed: None, selection: scope.clone(), unselected };
        Ok(System { mixed: note_other_systems(aws, &system).await, ..system })
    } else if aws.gaps.has(Weight::Doubt) {
        Err(Failure::Failed(Text::join(aws.gaps.all(), "; ")))
    } else {
        Err(Failure::Usage(
            "no function has the setting OUTBOX_TABLE, INBOX_TABLE or QUARANTINE_TABLE; check AWS_REGION and \
             AWS_PROFILE, and --stack or --function if you use them"
                .into(),
        ))
    }
}

/// Keeps the functions of the systems that `--system` names, and those whose settings are unknown.
fn of_systems(mut all: Vec<FunctionConfiguration>, scope: &Scope) -> Result<Vec<FunctionConfiguration>, Failure> {
    let functions: Vec<Function> = all.iter().filter_map(Function::new).collect();
    if scope.system.is_empty() || functions.is_empty() {
        return Ok(all);
    }
    let (stages, mut chosen) = (Stages::new(&functions), Vec::new());
    for name in &scope.system {
        let members = stages.functions_of(name.trim());
        if members.is_empty() {
            let place = if scope.names_functions() {
                "among the functions of --stack and --function"
            } else {
                "in this account and Region"
            };
            let choices = Vec::from_iter(stages.choices()).join(" or ");
            return Err(Failure::Usage(text!("there is no system {name:?} {place}; use {choices}")));
        }
        chosen.extend(members);
    }
    all.retain(|one| Function::new(one).is_none_or(|function| chosen.contains(&function.name.as_str())));
    Ok(all)
}

/// Notes that an answer covers more systems than the user has named. Returns the note if they are stages of one service.
async fn note_other_systems(aws: &Aws, system: &System) -> Option<String> {
    let (stages, scope) = (Stages::new(&system.functions), &system.selection);
    let choices = Vec::from_iter(stages.choices());
    let has_too_many = choices.len() > scope.system.len().max(1) && (scope.system.is_empty() || stages.has_twins());
    if scope.names_functions() || !has_too_many {
        return None;
    }
    let note = format!("these functions belong to {} systems; choose with {}", choices.len(), choices.join(" or "));
    // Services that exchange events are one answer.
    if !Connections::read(aws, system).await.are_connected(&stages.groups()) {
        aws.gaps.add_expected(note.clone());
    }
    stages.has_twins().then_some(note)
}

async fn configurations(aws: &Aws, scope: &Scope) -> Result<Vec<FunctionConfiguration>, Failure> {
    if !scope.names_functions() {
        return other_services::list(aws).await;
    }
    let mut names = Vec::from_iter(scope.function.iter().map(|name| (name.clone(), None)));
    for stack in &scope.stack {
        names.extend(functions_of(aws, stack).await?.into_iter().map(|name| (name, Some(stack))));
    }

    let found = stream::iter(names).map(async |(name, stack)| {
        let found = configuration(aws, &name, None).await?;
        if found.is_none() {
            let stack = stack.ok_or_else(|| not_found(aws, "function", &name))?;
            aws.gaps.add(format!(
                "the function {name} of the stack {stack} has been deleted, so its queue and its settings were not read; \
                 create the function again, or remove it from the stack"
            ));
        }
        Ok::<_, Failure>(found)
    });
    let found: Vec<Option<FunctionConfiguration>> = found.buffered(CONCURRENT_REQUESTS).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Returns the functions of a stack and of the stacks in it.
async fn functions_of(aws: &Aws, stack: &str) -> Result<Vec<String>, Failure> {
    let mut functions = Vec::new();
    let mut stacks = vec![stack.to_owned()];
    while let Some(stack) = stacks.pop() {
        let mut pages = aws.cloudformation.list_stack_resources().stack_name(&stack).into_paginator().items().send();
        while let Some(resource) = pages.next().await {
            let resource = resource.map_err(|error| match error.code() {
                Some("ValidationError") => not_found(aws, "stack", &stack),
                _ => Failure::of(format!("read the stack {stack}"))(error),
            })?;
            let Some(id) = resource.physical_resource_id() else { continue };
            match resource.resource_type() {
                Some("AWS::Lambda::Function") => functions.push(id.to_owned()),
                Some("AWS::CloudFormation::Stack") => stacks.push(id.to_owned()),
                _ => {}
            }
        }
    }
    Ok(functions)
}

/// Returns `None` if the function does not exist. A missing alias or version is an error.
async fn configuration(
    aws: &Aws,
    name: &str,
    qualifier: Option<&str>,
) -> Result<Option<FunctionConfiguration>, Failure> {
    let request = aws.lambda.get_function().function_name(name).set_qualifier(qualifier.map(str::to_owned));
    let found = match request.send().await {
        Err(error) if error.code() == Some("ResourceNotFoundException") && qualifier.is_none() => return Ok(None),
        found => found.map_err(Failure::of(format!("read the function {name}")))?,
    };
    found.configuration.map(Some).ok_or_else(|| Failure::Failed(text!("Lambda returned no configuration of {name}")))
}

fn not_found(aws: &Aws, kind: &str, name: &str) -> Failure {
    let region = aws.lambda.config().region().map(ToString::to_string).unwrap_or_default();
    Failure::Failed(text!(
        "there is no {kind} {name} in the Region {region}; correct --{kind} or ONCEBOX_{}, or check AWS_REGION and AWS_PROFILE",
        kind.to_uppercase()
    ))
}

/// Reads a function as it gets its messages, or returns `None` if it does not use oncebox.
async fn function(
    aws: &Aws,
    latest: &FunctionConfiguration,
    mappings: &[EventSourceMappingConfiguration],
) -> Option<Function> {
    let mut function = decrypted(aws, latest)?;
    let own: Vec<_> = mappings.iter().filter(|mapping| target(mapping).0 == function.arn).collect();
    if let Some(qualifier) = own.iter().find_map(|mapping| target(mapping).1) {
        // A version keeps the settings with which it was published.
        let version = aws.gaps.note_detail(configuration(aws, &function.name, Some(qualifier)).await);
        function = version.flatten().and_then(|version| decrypted(aws, &version)).unwrap_or(function);
        function.qualifier = Some(qualifier.to_owned());
    }
    if own.is_empty() && function.setting(Setting::ConsumerName).is_some() {
        aws.gaps.add(format!("the queue of {} is unknown, because it has no event source mapping", function.name));
    }
    for listed in own {
        function.mappings.push(mapping(aws, listed).await);
    }
    Some(function)
}

fn target(mapping: &EventSourceMappingConfiguration) -> (&str, Option<&str>) {
    split_qualifier(mapping.function_arn().unwrap_or_default())
}

/// Reads a configuration, and notes if Lambda has withheld its settings.
fn decrypted(aws: &Aws, configuration: &FunctionConfiguration) -> Option<Function> {
    if let Some(error) = configuration.environment().and_then(|environment| environment.error()) {
        let (name, code) = (configuration.function_name()?, error.error_code().unwrap_or("no error code"));
        aws.gaps.add(format!(
            "could not decrypt the settings of the function {name} ({code}); get kms:Decrypt for its key, or name the \
             system with --stack or --function if the function is not part of it"
        ));
    }
    Function::new(configuration)
}

/// Completes a mapping of a list, which does not contain encrypted filters.
async fn mapping(aws: &Aws, listed: &EventSourceMappingConfiguration) -> Mapping {
    let mut mapping = Mapping::new(listed);
    if !mapping.has_filter && listed.kms_key_arn().is_some_and(|key| !key.is_empty()) {
        let whole = aws.lambda.get_event_source_mapping().uuid(&mapping.id).send().await;
        let whole = aws
            .gaps
            .note_detail(whole.map_err(Failure::of(format!("read the encrypted filter on {}", mapping.source))));
        mapping.filter_patterns = filter_patterns(whole.as_ref().and_then(|whole| whole.filter_criteria()));
        mapping.has_filter = whole.is_none_or(|whole| {
            whole.filter_criteria_error().is_some()
                || whole.filter_criteria().is_some_and(|criteria| !criteria.filters().is_empty())
        });
    }
    mapping
}
