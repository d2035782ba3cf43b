fn main() {
    oncebox::run(tickets::reserve)
}
