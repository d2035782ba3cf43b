fn main() {
    oncebox::run(oncebox::Env::sweeper)
}
