fn main() {
    oncebox::run(oncebox::Env::relay)
}
