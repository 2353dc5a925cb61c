package matrix

import (
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// Security is the TLS and the login that secure.sh has put into the environment.
func Security() []kgo.Opt {
	if os.Getenv("CLIENT_CA") == "" {
		return nil
	}
	authority, err := os.ReadFile(os.Getenv("CLIENT_CA"))
	Must(err)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if user := os.Getenv("CLIENT_USER"); user != "" {
		login := scram.Auth{User: user, Pass: os.Getenv("CLIENT_PASSWORD")}
		return []kgo.Opt{kgo.DialTLSConfig(config), kgo.SASL(login.AsSha256Mechanism())}
	}
	own, err := tls.LoadX509KeyPair(os.Getenv("CLIENT_CERTIFICATE"), os.Getenv("CLIENT_KEY"))
	Must(err)
	config.Certificates = []tls.Certificate{own}
	return []kgo.Opt{kgo.DialTLSConfig(config)}
}
