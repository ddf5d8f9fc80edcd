// Submits a transaction, and prints the transactions of the channel up to this one.
package main

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/asn1"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log"
	"math"
	"math/big"
	"os"
	"path/filepath"

	"github.com/hyperledger/fabric-protos-go-apiv2/common"
	"github.com/hyperledger/fabric-protos-go-apiv2/msp"
	"github.com/hyperledger/fabric-protos-go-apiv2/orderer"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// channel is a client for the channel of a connection file. It uses the first node.
type channel struct {
	name    string
	key     crypto.Signer
	creator []byte
	orderer orderer.AtomicBroadcastClient
}

func open(connectionFile string) *channel {
	var file struct {
		Channel  string
		Identity struct {
			MSPID string `json:"msp_id"`
			MSP   string
		}
		TLS      struct{ CA string }
		Orderers []struct{ Address string }
	}
	check(json.Unmarshal(must(os.ReadFile(connectionFile)), &file))
	folder := filepath.Dir(connectionFile)
	certificate, key := readIdentity(filepath.Join(folder, file.Identity.MSP))
	trust := must(credentials.NewClientTLSFromFile(filepath.Join(folder, file.TLS.CA), ""))
	connection := must(grpc.NewClient(
		file.Orderers[0].Address,
		grpc.WithTransportCredentials(trust),
		// Blocks may be larger than the 4 MB that gRPC accepts by default.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
	))
	return &channel{
		name:    file.Channel,
		key:     key,
		creator: encode(&msp.SerializedIdentity{Mspid: file.Identity.MSPID, IdBytes: certificate}),
		orderer: orderer.NewAtomicBroadcastClient(connection),
	}
}

// readIdentity returns the certificate of an MSP folder and its key. The keystore may also have keys of earlier enrolments.
func readIdentity(folder string) (certificate []byte, key crypto.Signer) {
	for _, certificate := range readFiles(filepath.Join(folder, "signcerts")) {
		for _, candidate := range readFiles(filepath.Join(folder, "keystore")) {
			if pair, err := tls.X509KeyPair(certificate, candidate); err == nil {
				return certificate, pair.PrivateKey.(crypto.Signer)
			}
		}
	}
	log.Fatalf("%s: no key in keystore matches a certificate in signcerts", folder)
	return nil, nil
}

// readFiles returns the contents of the readable files in a folder.
func readFiles(folder string) (contents [][]byte) {
	for _, entry := range must(os.ReadDir(folder)) {
		if content, err := os.ReadFile(filepath.Join(folder, entry.Name())); err == nil {
			contents = append(contents, content)
		}
	}
	return contents
}

func (c *channel) sign(message []byte) []byte {
	key, isECDSA := c.key.(*ecdsa.PrivateKey)
	if !isECDSA {
		return must(c.key.Sign(rand.Reader, message, crypto.Hash(0))) // Ed25519
	}
	digest := sha256.Sum256(message)
	r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
	check(err)
	// Orderers accept only the lower of the two valid S values.
	if other := new(big.Int).Sub(key.Params().N, s); other.Cmp(s) < 0 {
		s = other
	}
	return must(asn1.Marshal(struct{ R, S *big.Int }{r, s}))
}

func newNonce() []byte {
	nonce := make([]byte, 24)
	must(rand.Read(nonce))
	return nonce
}

func (c *channel) txID(nonce []byte) string {
	hash := sha256.Sum256(append(nonce, c.creator...))
	return hex.EncodeToString(hash[:])
}

func (c *channel) envelope(kind common.HeaderType, nonce, data []byte) *common.Envelope {
	channelHeader := &common.ChannelHeader{
		Type: int32(kind), ChannelId: c.name, TxId: c.txID(nonce), Timestamp: timestamppb.Now(),
	}
	payload := encode(&common.Payload{Data: data, Header: &common.Header{
		ChannelHeader:   encode(channelHeader),
		SignatureHeader: encode(&common.SignatureHeader{Creator: c.creator, Nonce: nonce}),
	}})
	return &common.Envelope{Payload: payload, Signature: c.sign(payload)}
}

// submit returns once the transaction is in a block. After an error it may still be ordered, so submitting
// the same text again can repeat it.
func (c *channel) submit(nonce, data []byte) error {
	response, err := c.broadcast(c.envelope(common.HeaderType_MESSAGE, nonce, data))
	// BFT channels order only this type. Elsewhere it is avoided, because it ends the event streams of Fabric's peers.
	if err == nil && response.Status == common.Status_BAD_REQUEST {
		response, err = c.broadcast(c.envelope(common.HeaderType_ENDORSER_TRANSACTION, nonce, data))
	}
	if err == nil && response.Status != common.Status_SUCCESS {
		err = fmt.Errorf("%v: %s", response.Status, response.Info)
	}
	return err
}

func (c *channel) broadcast(envelope *common.Envelope) (*orderer.BroadcastResponse, error) {
	committed := metadata.AppendToOutgoingContext(context.Background(), "x-acknowledge", "committed")
	stream, err := c.orderer.Broadcast(committed)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(envelope); err != nil {
		return nil, err
	}
	if err := stream.CloseSend(); err != nil {
		return nil, err
	}
	return stream.Recv()
}

// follow calls take for each transaction, starting at block first, until take returns false.
func (c *channel) follow(first uint64, take func(block uint64, txID string, text []byte) bool) {
	at := func(number uint64) *orderer.SeekPosition {
		return &orderer.SeekPosition{Type: &orderer.SeekPosition_Specified{
			Specified: &orderer.SeekSpecified{Number: number},
		}}
	}
	seek := encode(&orderer.SeekInfo{Start: at(first), Stop: at(math.MaxUint64)})
	request := c.envelope(common.HeaderType_DELIVER_SEEK_INFO, newNonce(), seek)
	stream := must(c.orderer.Deliver(context.Background()))
	check(stream.Send(request))
	for {
		message := must(stream.Recv())
		if message.GetBlock() == nil {
			log.Fatalf("delivery ended with %v", message.GetStatus())
		}
		for _, entry := range message.GetBlock().Data.Data {
			payload := decode(decode(entry, &common.Envelope{}).Payload, &common.Payload{})
			header := decode(payload.Header.ChannelHeader, &common.ChannelHeader{})
			isConfig := header.Type == int32(common.HeaderType_CONFIG)
			if !isConfig && !take(message.GetBlock().Header.Number, header.TxId, payload.Data) {
				return
			}
		}
	}
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: hello CONNECTION-FILE [TEXT]")
	}
	channel, text := open(os.Args[1]), "hello"
	if len(os.Args) > 2 {
		text = os.Args[2]
	}
	nonce := newNonce()
	submitted := channel.txID(nonce)
	fmt.Println("submitting", submitted)
	if err := channel.submit(nonce, []byte(text)); err != nil {
		log.Fatalf("transaction %s: %v", submitted, err)
	}
	fmt.Println("submitted", submitted)
	channel.follow(1, func(block uint64, txID string, text []byte) bool {
		fmt.Printf("block %d: %s\n", block, text)
		return txID != submitted
	})
}

func encode(message proto.Message) []byte {
	return must(proto.Marshal(message))
}

func decode[M proto.Message](bytes []byte, message M) M {
	check(proto.Unmarshal(bytes, message))
	return message
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
