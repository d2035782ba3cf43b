"""Runs a project with oncebox on an emulator of AWS.

`cli` reads the arguments, and starts one of these:

    project       `make dev`: builds and deploys a project, and reloads it when `saved_files` reports an edit
    watch_mode    `--watch`: reports what another tool deploys, which `discovery` finds
    external      `--endpoint`: deploys to the user's own emulator, with `portable`, `conditions` and `lambda_build`
    running, skip the commands for a project that runs in another terminal

They share these parts:

    template      reads a template, with `files` and `scalars`
    checks/       finds its mistakes
    values/       gives it parameters, imports and secrets
    cargo         builds the functions, and `binaries` packs them
    emulator      starts the emulator's process, and `clients` connects to it
    server/       runs in that process, and alone imports MiniStack
    stack         deploys, with `operations`; `seed` adds the items, and `permissions` the operator
    routes        finds the addresses of APIs, and `examples` writes calls to them
    output/       prints what happens to each event, through `terminal`
"""
