# A broker that is encrypted, authenticated and has an authorizer; to be sourced after lib.sh.
#
#   secure_start DIR scram|mtls    starts it, and lets the user alice do everything by rules: she is no super user
#
# Clients find their login in the environment: CLIENT_CA, and CLIENT_USER with CLIENT_PASSWORD or CLIENT_CERTIFICATE with
# CLIENT_KEY. The same is in the files $KCAT_CONFIG, for librdkafka, and $JAVA_CONFIG.

# certify DIR NAME: a key and a certificate of the authority in DIR, and both in one file.
certify() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "/O=shop/CN=$2" -keyout "$1/$2.key" \
    -out "$1/$2.crt" -CA "$1/ca.crt" -CAkey "$1/ca.key" -addext basicConstraints=CA:FALSE \
    -addext subjectAltName=DNS:localhost,IP:127.0.0.1 2> /dev/null
  cat "$1/$2.key" "$1/$2.crt" > "$1/$2.pem"
}

make_authority() {
  need openssl openssl
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=authority -keyout "$1/ca.key" \
    -out "$1/ca.crt" -addext keyUsage=critical,keyCertSign 2> /dev/null
}

secure_start() {
  local dir=$1 name
  make_authority "$dir"
  for name in broker root alice; do certify "$dir" $name; done
  export CLIENT_CA=$dir/ca.crt KCAT_CONFIG=$dir/librdkafka.properties JAVA_CONFIG=$dir/client.properties
  printf '%s\n' "ssl.ca.location=$CLIENT_CA" > "$KCAT_CONFIG"
  printf '%s\n' ssl.truststore.type=PEM "ssl.truststore.location=$CLIENT_CA" | tee "$JAVA_CONFIG" > "$dir/root.properties"
  "secure_$2" "$dir" --set "ssl.keystore.location=$dir/broker.pem" --set delegation.token.secret.key=key \
    --set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
  as_root "$dir" acl create --principal alice --operation all --topic '*' --group '*' --transactional-id '*' --cluster
}

as_root() { "$HIGHWATER" "${@:2}" --bootstrap "$BOOTSTRAP" --config "$1/root.properties"; }

secure_scram() {
  local dir=$1; shift
  LISTENER=SASL_SSL broker_start "$dir" "$@"
  grep -E '^(security|sasl)' "$(admin_login "$dir")" >> "$dir/root.properties"
  CLIENT_PASSWORD=$(as_root "$dir" user create alice)
  export CLIENT_USER=alice CLIENT_PASSWORD
  printf '%s\n' security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-512 | tee -a "$JAVA_CONFIG" >> "$KCAT_CONFIG"
  printf '%s\n' sasl.username=alice "sasl.password=$CLIENT_PASSWORD" >> "$KCAT_CONFIG"
  echo "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required" \
    "username=\"alice\" password=\"$CLIENT_PASSWORD\";" >> "$JAVA_CONFIG"
}

secure_mtls() {
  local dir=$1; shift
  LISTENER=SSL broker_start "$dir" "$@" --set ssl.client.auth=required --set "ssl.truststore.location=$CLIENT_CA" \
    --set 'ssl.principal.mapping.rules=RULE:^CN=(.*),O=shop$/$1/' --set super.users=User:root
  export CLIENT_CERTIFICATE=$dir/alice.crt CLIENT_KEY=$dir/alice.key
  printf '%s\n' security.protocol=SSL "ssl.keystore.location=$dir/root.pem" >> "$dir/root.properties"
  printf '%s\n' security.protocol=SSL ssl.keystore.type=PEM "ssl.keystore.location=$dir/alice.pem" >> "$JAVA_CONFIG"
  printf '%s\n' security.protocol=SSL "ssl.certificate.location=$CLIENT_CERTIFICATE" "ssl.key.location=$CLIENT_KEY" >> "$KCAT_CONFIG"
}
