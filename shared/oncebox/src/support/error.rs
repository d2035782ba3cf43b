/// Any error, as in the Lambda runtime.
pub type Error = Box<dyn std::error::Error + Send + Sync>;
