// SPDX-License-Identifier: Apache-2.0
//! A device with a persistent session, which reconnects as the users of rumqttc do: by polling on.
//!
//! usage: rumqttc_device PORT VERSION NAME
//!
//! It subscribes to `NAME/in` with QoS 2, and publishes each message to `NAME/out` with the QoS of its delivery. It prints a
//! line for each connection, subscription, finished exchange and error. rumqttc takes any unexpected packet for an error.
use std::{env, thread, time::Duration};

const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
const REQUESTS_MAX: usize = 1000;

/// The two versions have types of the same names in different modules.
macro_rules! serve {
    ($options:expr, $name:expr) => {{
        let (client, mut connection) = Client::new($options, REQUESTS_MAX);
        for event in connection.iter() {
            match event {
                Ok(Event::Incoming(Incoming::ConnAck(answer))) => {
                    println!("connected {}", answer.session_present);
                    if !answer.session_present {
                        client.subscribe(format!("{}/in", $name), QoS::ExactlyOnce).unwrap();
                    }
                }
                Ok(Event::Incoming(Incoming::SubAck(_))) => println!("subscribed"),
                Ok(Event::Incoming(Incoming::Publish(message))) => {
                    client.publish(format!("{}/out", $name), message.qos, false, message.payload).unwrap();
                }
                Ok(Event::Incoming(Incoming::PubAck(_) | Incoming::PubComp(_))) => println!("published"),
                Ok(Event::Outgoing(rumqttc::Outgoing::PubAck(_) | rumqttc::Outgoing::PubComp(_))) => println!("received"),
                Ok(_) => {}
                Err(error) => {
                    println!("error {error:?}");
                    thread::sleep(RECONNECT_PAUSE);
                }
            }
        }
    }};
}

fn serve_version_4(port: u16, name: &str) {
    use rumqttc::{Client, Event, Incoming, MqttOptions, QoS};
    let mut options = MqttOptions::new(name, "127.0.0.1", port);
    options.set_clean_session(false).set_keep_alive(Duration::from_secs(3600));
    serve!(options, name)
}

fn serve_version_5(port: u16, name: &str) {
    use rumqttc::v5::{mqttbytes::QoS, Client, Event, Incoming, MqttOptions};
    let mut options = MqttOptions::new(name, "127.0.0.1", port);
    options.set_clean_start(false).set_keep_alive(Duration::from_secs(3600)).set_session_expiry_interval(Some(3600));
    serve!(options, name)
}

fn main() {
    let arguments: Vec<String> = env::args().collect();
    let [_, port, version, name] = &arguments[..] else { panic!("usage: rumqttc_device PORT VERSION NAME") };
    let serve = if version == "5" { serve_version_5 } else { serve_version_4 };
    serve(port.parse().expect("a port"), name);
}
