fn main() {
    oncebox::run(tickets::mail)
}
