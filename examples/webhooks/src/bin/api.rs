fn main() {
    oncebox::run(webhooks::api)
}
