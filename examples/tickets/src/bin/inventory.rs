fn main() {
    oncebox::run(tickets::inventory)
}
