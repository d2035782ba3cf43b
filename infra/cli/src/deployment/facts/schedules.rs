//! Which functions a rule of EventBridge, or EventBridge Scheduler, starts regularly.

use std::collections::BTreeSet;

use aws_sdk_eventbridge::types::RuleState;
use aws_sdk_scheduler::types::ScheduleState;

use crate::aws::Aws;
use crate::deployment::system::{Function, Setting, System, split_qualifier};
use crate::failure::Failure;

/// Returns the names of the functions that have an enabled schedule.
pub(super) async fn scheduled(aws: &Aws, system: &System) -> Result<BTreeSet<String>, Failure> {
    let (mut scheduled, mut others) = (BTreeSet::new(), Vec::new());
    // The other functions are started by a queue or a stream.
    for function in system.functions.iter().filter(|function| function.mappings.is_empty()) {
        if has_rule(aws, &function.arn).await? {
            scheduled.insert(function.name.clone());
        } else if function.setting(Setting::Routes).is_some() || function.fires_timers() {
            others.push(function);
        }
    }
    // A producer needs no schedule, so it is no reason to need more permissions.
    let has_sweeper = system.functions.iter().any(|one| scheduled.contains(&one.name) && !one.fires_timers());
    if others.iter().all(|one| one.setting(Setting::EventSource).is_some() && !one.fires_timers() && has_sweeper) {
        return Ok(scheduled);
    }
    let targets = aws.gaps.note_detail(scheduler_targets(aws).await).unwrap_or_default();
    for function in others {
        if targets.contains(&function.arn) || aws.gaps.note_detail(alias_has_rule(aws, function).await) == Some(true) {
            scheduled.insert(function.name.clone());
        }
    }
    Ok(scheduled)
}

async fn has_rule(aws: &Aws, target: &str) -> Result<bool, Failure> {
    let rules = aws.events.list_rule_names_by_target().target_arn(target).send().await;
    for name in rules.map_err(Failure::of(format!("read the schedules of {target}")))?.rule_names() {
        let rule = aws.events.describe_rule().name(name).send().await;
        let rule = rule.map_err(Failure::of(format!("read the rule {name}")))?;
        if rule.state() == Some(&RuleState::Enabled) && rule.schedule_expression().is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn alias_has_rule(aws: &Aws, function: &Function) -> Result<bool, Failure> {
    let aliases = aws.lambda.list_aliases().function_name(&function.name).into_paginator().items().send();
    let aliases = aliases.try_collect().await.map_err(Failure::of(format!("list the aliases of {}", function.name)))?;
    for arn in aliases.iter().filter_map(|alias| alias.alias_arn()) {
        if has_rule(aws, arn).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the ARNs of what EventBridge Scheduler starts, without aliases and versions.
async fn scheduler_targets(aws: &Aws) -> Result<BTreeSet<String>, Failure> {
    let schedules = aws.scheduler.list_schedules().state(ScheduleState::Enabled).into_paginator().items().send();
    let schedules =
        schedules.try_collect().await.map_err(Failure::of("list the schedules of EventBridge Scheduler"))?;
    Ok(schedules.iter().filter_map(|schedule| Some(split_qualifier(schedule.target()?.arn()).0.to_owned())).collect())
}
