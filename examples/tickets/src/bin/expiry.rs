fn main() {
    oncebox::run(tickets::expiry)
}
