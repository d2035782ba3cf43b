fn main() {
    oncebox::run(tickets::payments)
}
