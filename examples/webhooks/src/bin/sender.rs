fn main() {
    oncebox::run(webhooks::sender)
}
