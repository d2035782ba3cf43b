//! Which kind of resource an ARN or a URL names.

pub(crate) trait Address: AsRef<str> {
    fn is_arn(&self) -> bool {
        self.as_ref().starts_with("arn:")
    }

    /// Routes name a queue by its URL. Everything else names it by its ARN.
    fn is_url(&self) -> bool {
        self.as_ref().starts_with("http")
    }

    fn is_topic(&self) -> bool {
        self.as_ref().contains(":sns:")
    }

    /// Returns whether it is the ARN of a queue.
    fn is_queue(&self) -> bool {
        self.as_ref().contains(":sqs:")
    }

    /// Returns whether it is an event bus or one of its rules.
    fn is_of_event_bridge(&self) -> bool {
        self.as_ref().contains(":events:")
    }

    fn is_rule(&self) -> bool {
        self.as_ref().contains(":rule/")
    }

    fn is_stream(&self) -> bool {
        self.as_ref().contains(":dynamodb:")
    }

    fn is_bucket(&self) -> bool {
        self.as_ref().contains(":s3:")
    }

    fn is_fifo(&self) -> bool {
        self.as_ref().ends_with(".fifo")
    }
}

impl Address for str {}
